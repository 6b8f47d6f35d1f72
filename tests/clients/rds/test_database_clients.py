"""What applications use, unmodified, on a database of RDS: SQLAlchemy, Django's migrations, pg_dump."""

import os
import subprocess
import sys

import psycopg
import pytest
import sqlalchemy as sa
from database_hosts import Server
from databases import PASSWORD, ask, available, create, delete, describe, has_standby
from identities import ONCE
from own_region import wait_for
from sqlalchemy import orm

PROJECT = """
import django
from django.conf import settings
from django.core.management import call_command
settings.configure(
    INSTALLED_APPS=["django.contrib.auth", "django.contrib.contenttypes", "django.contrib.sessions"],
    DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", "NAME": "shop", "OPTIONS": {"sslmode": "require"}}})
django.setup()
call_command("migrate", verbosity=0)
from django.contrib.auth.models import Group, User
ann = User.objects.create_user("ann", password="secret99")
ann.groups.add(Group.objects.create(name="readers"))
call_command("migrate", "sessions", "zero", verbosity=0)
print(User.objects.filter(groups__name="readers").count())
"""


@pytest.fixture(scope="module")
def rds(session):
    return session.client("rds", config=ONCE)


@pytest.fixture(scope="module")
def instance(rds):
    instance = create(rds, MultiAZ=True)
    yield instance
    delete(rds, instance)


@pytest.fixture(scope="module")
def environment(rds, instance):
    endpoint = describe(rds, instance)["Endpoint"]
    return {**os.environ, "PGHOST": endpoint["Address"], "PGPORT": str(endpoint["Port"]), "PGUSER": "app",
            "PGPASSWORD": PASSWORD, "PGSSLMODE": "require"}


def test_a_pool_of_sqlalchemy_survives_a_failover(rds, instance, environment):
    class Base(orm.DeclarativeBase):
        pass

    class Customer(Base):
        __tablename__ = "customers"
        id: orm.Mapped[int] = orm.mapped_column(primary_key=True)
        name: orm.Mapped[str]
        orders: orm.Mapped[list["Order"]] = orm.relationship(cascade="all, delete-orphan")

    class Order(Base):
        __tablename__ = "orders"
        id: orm.Mapped[int] = orm.mapped_column(primary_key=True)
        customer: orm.Mapped[int] = orm.mapped_column(sa.ForeignKey("customers.id"))
        total: orm.Mapped[float] = orm.mapped_column(sa.Numeric(10, 2))

    engine = sa.create_engine(
        f"postgresql+psycopg://app:{PASSWORD}@{environment['PGHOST']}:{environment['PGPORT']}/shop?sslmode=require",
        pool_pre_ping=True)
    Base.metadata.create_all(engine)
    with orm.Session(engine) as session, session.begin():
        session.add(Customer(name="ann", orders=[Order(total=12.5), Order(total=7)]))
    before = has_standby(rds, instance)
    rds.reboot_db_instance(DBInstanceIdentifier=instance, ForceFailover=True)
    wait_for("the standby leads", lambda: describe(rds, instance)["AvailabilityZone"] == before[1])
    available(rds, instance)

    def total():
        try:
            with orm.Session(engine) as session:
                return session.scalar(sa.select(sa.func.sum(Order.total)).join(Customer).where(Customer.name == "ann"))
        except sa.exc.OperationalError:
            return None

    assert float(wait_for("an answer", total)) == 19.5
    engine.dispose()


@pytest.mark.slow
def test_django_migrates_there_and_back(environment):
    done = subprocess.run([sys.executable, "-c", PROJECT], env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    assert done.stdout.strip() == "1"


def test_a_dump_is_restored_into_another_database(session, rds, instance, environment):
    ask(session, rds, instance, "CREATE EXTENSION IF NOT EXISTS hstore")
    ask(session, rds, instance, "CREATE TABLE kept AS SELECT n, hstore('n', n::text) AS named FROM generate_series(1, 100) AS n")
    ask(session, rds, instance, "CREATE DATABASE copy")
    server = Server(rds, instance)
    command = [server.program("pg_dump"), "-Fc", "-t", "kept", "-e", "hstore", "shop"]
    dump = subprocess.run(command, env=environment, check=True, capture_output=True)
    command = [server.program("pg_restore"), "-d", "copy", "--exit-on-error"]
    subprocess.run(command, env=environment, input=dump.stdout, check=True)
    assert ask(session, rds, instance, "SELECT sum((named->'n')::int) FROM kept", dbname="copy") == [(5050,)]
    with pytest.raises(psycopg.errors.InsufficientPrivilege):
        ask(session, rds, instance, "CREATE EXTENSION file_fdw")
