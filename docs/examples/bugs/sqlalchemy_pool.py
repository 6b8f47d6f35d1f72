"""Bug 1: SQLAlchemy's pool hangs after a failover. `pool_pre_ping` detects a closed connection, but not a silent one.

Usage: python sqlalchemy_pool.py flawed|correct, with libpq's PG… variables.
"""

import faulthandler
import signal
import sys
import time

import sqlalchemy

SETTINGS = {
    "flawed": {},
    "correct": {
        # For a query that the server's host never acknowledges.
        "tcp_user_timeout": 5000,
        # For a query that was acknowledged, but gets no response.
        "keepalives_idle": 2,
        "keepalives_interval": 1,
        "keepalives_count": 3,
        "connect_timeout": 5,
    },
}

# SIGUSR1 prints where the program is waiting.
faulthandler.register(signal.SIGUSR1)
engine = sqlalchemy.create_engine("postgresql+psycopg://", pool_pre_ping=True, connect_args=SETTINGS[sys.argv[1]])
while True:
    try:
        with engine.connect() as connection:
            connection.execute(sqlalchemy.text("SELECT 1"))
        print("ok", flush=True)
    except sqlalchemy.exc.OperationalError as error:
        print("error:", " ".join(str(error.orig).split()), flush=True)
    time.sleep(0.5)
