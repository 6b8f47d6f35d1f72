"""Which tests the options of scripts/test select."""

import collections
import re
import subprocess

import catalog
import changes
import plan
import pytest

PARTS = plan.default_parts(is_long=False, has_docker=True)


def contents(chosen):
    """The steps, files, pages and packages of a plan."""
    words = [word for job in chosen.jobs for text in (job.step, *job.arguments) for word in text.split()]
    return {plan.short_name(word.strip("[]")).removeprefix("--package=") for word in words}


def after(*files, is_long=False):
    return plan.affected(PARTS, is_long, 1, list(files))


def test_a_service_runs_its_tests_and_those_of_its_users():
    chosen = after("cluster/services/fis/src/lib.rs")
    own = {"fis", "fis_actions", "experiments", "breakwater-fis"}
    assert contents(chosen) >= own | {"stack_services", "breakwater-control", "derived_permissions", "README.md", "released"}
    assert not contents(chosen) & {"histories", "items", "breakwater-dynamodb", "--workspace"}
    assert "histories" in chosen.notes[1]


@pytest.mark.parametrize("file", [
    "cluster/consensus/src/lib.rs", "cluster/services/iam/src/lib.rs", "nodes/control/src/lib.rs", "Cargo.lock", "scripts/up",
    "cluster/services/new/src/lib.rs", "tests/runner/plan.py", "tests/clients/deleted.py", "unknown",
    # The launcher and the agent depend on it.
    "cluster/services/inspector2/advisories/src/lib.rs",
])
def test_shared_and_unknown_files_run_everything(file):
    assert after("docs/start/tour.md", file).jobs == plan.everything(PARTS, False, 1, ["docs/start/tour.md"]).jobs


@pytest.mark.parametrize(("file", "selected", "left_out"), [
    ("cluster/services/dynamodb/management/src/lib.rs", "histories", "breakwater-fis"),
    ("nodes/sql/src/lib.rs", "databases", "histories"),
    ("cluster/services/cloudformation/src/lib.rs", "beanstalk_environments", "items"),
    ("cluster/services/secretsmanager/src/lib.rs", "rds_requests", "items"),
    ("cluster/services/config/src/lib.rs", "config_queries", "items"),
    ("nodes/compute/guest/bin/setup", "ssm_commands", "histories"),
    ("tests/clients/fis_lab.py", "fis_actions", "units"),
    ("tests/clients/conftest.py", "items", "units"),
    ("tests/clients/test_life_cycle.py", "life_cycle", "items"),
    ("tests/clients/derived/services/fis.py", "derived_permissions", "fis"),
    ("tests/histories/run", "histories", "clients"),
    ("tests/coverage.md", "breakwater-control", "items"),
    ("tests/coverage.md", "iam", "items"),
    ("tests/console/region_map.py", "containers", "clients"),
    ("tests/clients/test_zone_loss.py", "containers", "items"),
    ("docs/services/sns/README.md", "docs/services/sns/README.md", "clients"),
    ("docs/reference/config-rules.md", "breakwater-config", "histories"),
])
def test_a_change_selects_what_uses_it(file, selected, left_out):
    found = contents(after(file))
    assert selected in found and left_out not in found and "--workspace" not in found


def test_affected_long_tests_are_named_or_run():
    file = "cluster/services/elasticbeanstalk/src/lib.rs"
    assert "beanstalk_platforms" in after(file).notes[-1] and "beanstalk_platforms" not in contents(after(file))
    assert "beanstalk_platforms" in contents(after(file, is_long=True))


def test_the_shares_together_run_every_file_and_page():
    runs = [contents(plan.default_run(PARTS, share + 1)) for share in range(catalog.SHARES)]
    tests = [*catalog.tests_of("clients"), *filter(catalog.is_runnable, catalog.pages())]
    long_tests = catalog.long_tests()
    assert set(long_tests) <= set(tests)
    for test in set(tests) - set(catalog.UNSHARED_FILES):
        assert sum(plan.short_name(test) in run for run in runs) == (1 if test in long_tests else catalog.SHARES), test


def deselected(chosen):
    return [test for job in chosen.jobs for test in job.deselected]


def test_each_slow_test_runs_in_one_share_and_when_it_is_named_or_affected():
    omitted = [test for share in range(catalog.SHARES) for test in deselected(plan.everything(PARTS, False, share + 1, []))]
    assert collections.Counter(omitted) == dict.fromkeys(catalog.slow_tests(), catalog.SHARES - 1)
    without_share = plan.everything(PARTS, False, None, [])
    assert sorted(deselected(without_share)) == sorted(catalog.slow_tests()) and "life_cycle" not in contents(without_share)
    for chosen in plan.everything(PARTS, True, 1, []), plan.named(["rds", "console"], False, 1), after("nodes/sql/src/lib.rs"):
        assert not deselected(chosen)
    changed = "tests/clients/test_rds_recovery.py"
    assert changed not in map(catalog.file_of, deselected(after("Cargo.lock", changed)))
    assert f"tests/{catalog.slow_tests()[0]}" in [test for job in plan.named(["share"], False, 1).jobs for test in job.arguments]


def test_each_slow_test_names_one_function_and_leaves_another():
    for test in catalog.slow_tests():
        functions = re.findall(r"^def (test_\w+)", (catalog.ROOT / catalog.file_of(test)).read_text(), re.MULTILINE)
        name = test.partition("::")[2].partition("[")[0]
        # pytest deselects every id that begins with it.
        assert [function for function in functions if function.startswith(name)] == [name], test
        assert any(f"{test.partition('::')[0]}::{function}" not in catalog.slow_tests() for function in functions), test


def test_the_catalog_names_only_what_exists():
    for name, service in catalog.SERVICES.items():
        assert set(service.built_on.split()) <= catalog.SERVICES.keys()
        assert set(service.folders.split()) <= changes.workspace().keys()
        assert name in map(changes.service_of, changes.workspace())
    assert all((catalog.ROOT / test).exists() for test in changes.all_tests())


def test_a_name_selects_its_files_and_the_long_ones():
    assert contents(plan.named(["life_c"], False, 1)) == {"clients", "life_cycle"}
    assert [job.is_long for job in plan.named(["stack_faults"], False, 1).jobs] == [True]
    with pytest.raises(plan.UnknownPart):
        plan.named(["nothing"], False, 1)


def test_changes_include_renamed_and_untracked_files(tmp_path, monkeypatch):
    script = """git init -q; echo a >old; touch same edited; git add .
        git -c user.name=test -c user.email=test@example.com -c commit.gpgsign=false commit -qm first
        git mv old new; echo b >edited; touch 'ä b'"""
    subprocess.run(["sh", "-ec", script], cwd=tmp_path, check=True)
    monkeypatch.setattr(changes, "ROOT", tmp_path)
    assert changes.changed_files("HEAD") == ["edited", "new", "old", "ä b"]


def test_a_pattern_and_its_opposite_divide_a_long_run():
    whole = plan.everything(plan.default_parts(is_long=True, has_docker=True), True, None, [])
    terraform, others = (plan.matching(whole, re.compile(pattern)) for pattern in ("^terraform", "^(?!terraform)"))
    assert [file for job in terraform.jobs for file in job.arguments] == catalog.tests_of("terraform")
    assert sorted(job.name for job in terraform.jobs + others.jobs) == sorted({job.name for job in whole.jobs})
    assert (terraform.packages, others.packages) == ((), ("--workspace",))


def test_jobs_that_overload_the_machine_run_alone():
    jobs = plan.everything(["clients", "terraform", "manual"], True, None, []).jobs
    alone = [job.name for job in jobs if plan.runs_alone(job, is_long=True)]
    assert alone == ["clients: overload", "terraform_overload", "manual: overload"]
    assert [job.name for job in jobs if plan.runs_alone(job, is_long=False)] == ["terraform_overload"]


def test_the_jobs_of_the_long_manual_run_each_page_once():
    jobs = plan.named(["manual"], True, 1).jobs
    pages = {job.name: re.findall(r"\[(.+?)\]", job.arguments[1]) for job in jobs}
    assert sorted(page for some in pages.values() for page in some) == sorted(filter(catalog.is_runnable, catalog.pages()))
    assert max(map(len, pages.values())) == plan.PAGES_PER_JOB
    assert pages["manual: overload"] == list(catalog.OVERLOADING_PAGES)
    assert [job.name for job in jobs if "not work_as_written" in job.arguments[1]] == ["manual"]
    assert [job.name for job in plan.named(["manual"], False, 1).jobs] == ["manual"]
