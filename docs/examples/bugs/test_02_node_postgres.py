"""Bug 2: node-postgres waits for ever for a query. The program is node_postgres_pool.js."""

import pytest
from breakwater import Account, WaitTimeout
from failovers import create_database, fail_over_database, running

PROGRAM = "node_postgres_pool.js"


@pytest.fixture(scope="module")
def database(module_account: Account) -> dict[str, str]:
    # In node-postgres, `require` also verifies the certificate.
    return create_database(module_account) | {"NODE_EXTRA_CA_CERTS": module_account.environment()["AWS_CA_BUNDLE"]}


def test_flawed_passes_with_the_mode_off(module_account: Account, database: dict[str, str]) -> None:
    with running(PROGRAM, "flawed", database) as program:
        fail_over_database(module_account)
        program.wait_for_success()


def test_flawed_hangs_with_the_mode_on(module_account: Account, database: dict[str, str], scale: float) -> None:
    with module_account.rehearsal(scale=scale), running(PROGRAM, "flawed", database) as program:
        fail_over_database(module_account)
        with pytest.raises(WaitTimeout):
            program.wait_for_success(seconds=10)
        # Its last query has neither returned nor failed.
        assert program.lines()[-2:] == ["ok", "querying"]
        assert program.process.poll() is None


def test_correct_passes_with_the_mode_on(module_account: Account, database: dict[str, str], scale: float) -> None:
    with module_account.rehearsal(scale=scale), running(PROGRAM, "correct", database) as program:
        fail_over_database(module_account)
        program.wait_for_success()
        assert "error: Query read timeout" in program.lines()
