"""Bug 1: SQLAlchemy's pool hangs after a failover. The program is sqlalchemy_pool.py."""

import signal

import pytest
from breakwater import Account, WaitTimeout, wait_for
from failovers import create_database, fail_over_database, running

PROGRAM = "sqlalchemy_pool.py"


@pytest.fixture(scope="module")
def database(module_account: Account) -> dict[str, str]:
    return create_database(module_account)


def test_flawed_passes_with_the_mode_off(module_account: Account, database: dict[str, str]) -> None:
    with running(PROGRAM, "flawed", database) as program:
        fail_over_database(module_account)
        program.wait_for_success()


def test_flawed_hangs_with_the_mode_on(module_account: Account, database: dict[str, str], scale: float) -> None:
    with module_account.rehearsal(scale=scale), running(PROGRAM, "flawed", database) as program:
        fail_over_database(module_account)
        with pytest.raises(WaitTimeout):
            program.wait_for_success(seconds=10)
        # It got no error, and still waits for a response on its old connection.
        assert set(program.lines()) == {"ok"}
        program.process.send_signal(signal.SIGUSR1)
        wait_for(program.lines, lambda stack: any("psycopg/connection.py" in line and " in wait" in line for line in stack))


def test_correct_passes_with_the_mode_on(module_account: Account, database: dict[str, str], scale: float) -> None:
    with module_account.rehearsal(scale=scale), running(PROGRAM, "correct", database) as program:
        fail_over_database(module_account)
        program.wait_for_success()
