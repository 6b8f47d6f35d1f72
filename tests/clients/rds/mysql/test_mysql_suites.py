"""Django's and MariaDB's own tests fail no more on a Multi-AZ instance than on a plain server, except for missing privileges."""

import re

import pytest
from databases import delete
from identities import ONCE
from mysql_instances import create, login, query
from mysql_suites import Login, django_admin, django_tests, mysql_test_run, plain_server

pytestmark = [pytest.mark.long, pytest.mark.slow]

# The errors for a statement, a database or a table that the user has no privilege for.
MISSING_PRIVILEGE = re.compile(r"Access denied|command denied to user")


@pytest.fixture(scope="module")
def rds(session):
    return session.client("rds", config=ONCE)


@pytest.fixture(scope="module")
def instance(rds):
    instance = create(rds, MultiAZ=True)
    yield instance
    delete(rds, instance)


@pytest.fixture(scope="module")
def master_user(session, rds, instance):
    arguments = login(session, rds, instance)
    return Login(*(arguments[key] for key in ("host", "port", "user", "password")))


@pytest.fixture(scope="module")
def plain():
    with plain_server() as login:
        yield login


@pytest.mark.parametrize(("suite", "count_min"), [(mysql_test_run, 25), (django_tests, 200)])
def test_a_suite_fails_no_more_than_on_a_plain_server(master_user, plain, tmp_path_factory, suite, count_min):
    expected = suite(plain, tmp_path_factory.mktemp("plain"))
    actual = suite(master_user, tmp_path_factory.mktemp("instance"))
    print(f"\n{suite.__name__}: {actual.count} tests")
    print(f"failed on the plain server: {sorted(expected.failures)}\nfailed on the instance: {sorted(actual.failures)}")
    assert actual.count == expected.count >= count_min
    # A suite that can't run at all would fail equally on both.
    assert len(actual.failures) <= actual.count / 5, actual.failures
    additional = {name: text for name, text in actual.failures.items() if name not in expected.failures}
    unexplained = [f"{name}\n{text}" for name, text in additional.items() if not MISSING_PRIVILEGE.search(text)]
    assert not unexplained, "\n".join(unexplained)


def test_the_migrations_of_django_contrib_apply_and_revert(session, rds, instance, master_user, tmp_path):
    django_admin(master_user, tmp_path, "migrate", "--skip-checks")
    plan = django_admin(master_user, tmp_path, "showmigrations", "--skip-checks")
    assert plan.count("[X]") >= 20 and "[ ]" not in plan, plan
    for app in ("contenttypes", "sites", "sessions"):
        django_admin(master_user, tmp_path, "migrate", "--skip-checks", app, "zero")
    assert query(session, rds, instance, "SHOW TABLES") == [("django_migrations",)]
