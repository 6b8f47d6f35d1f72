"""Which tests the options of scripts/test select."""

import collections
import re
import subprocess

import catalog
import changes
import plan
import pytest

PARTS = plan.default_parts(is_long=False, has_docker=True)
SHARES = range(catalog.SHARES)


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
    ("tests/clients/support/fis_lab.py", "fis_actions", "units"),
    ("tests/clients/conftest.py", "items", "units"),
    ("tests/clients/region/faults/test_life_cycle.py", "life_cycle", "items"),
    ("tests/clients/support/derived/services/fis.py", "derived_permissions", "fis"),
    ("tests/histories/run", "histories", "clients"),
    ("tests/coverage.md", "breakwater-control", "items"),
    ("tests/coverage.md", "iam", "items"),
    ("tests/console/region_map.py", "containers", "clients"),
    ("tests/clients/region/faults/test_zone_loss.py", "containers", "items"),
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
    runs = [{test for job in plan.everything(PARTS, False, share + 1, []).jobs for test in job.tests} for share in SHARES]
    for test in [*catalog.tests_of("clients"), *filter(catalog.is_runnable, catalog.pages())]:
        expected = 1 if catalog.is_slow(test) else 0 if catalog.is_long(test) else catalog.SHARES
        assert sum(test in run for run in runs) == expected, test


def slow_files(chosen):
    """The files whose slow tests run."""
    tests = [test for job in chosen.jobs if "not slow" not in job.markers for test in job.tests]
    return [test for test in tests if "slow" in catalog.markers_of(test).of_any]


def test_each_slow_test_runs_in_one_share_and_when_it_is_named_or_affected():
    files = [test for test in changes.all_tests() if "slow" in catalog.markers_of(test).of_any]
    in_shares = [test for share in SHARES for test in slow_files(plan.everything(PARTS, False, share + 1, []))]
    assert collections.Counter(in_shares) == dict.fromkeys(files, 1)
    assert sorted(slow_files(plan.everything(PARTS, True, 1, []))) == sorted(files)
    recovery = "tests/clients/rds/replicas/test_rds_recovery.py"
    for chosen in plan.named(["rds"], False, 1), after("nodes/sql/src/lib.rs"), after("Cargo.lock", recovery):
        assert recovery in slow_files(chosen)
    assert sorted(slow_files(plan.named(["share"], False, 1))) == sorted(catalog.share(1))


def test_each_slow_test_names_one_function_and_leaves_another():
    for file in catalog.tests_of("clients") + catalog.tests_of("console"):
        tests, slow = (re.findall(pattern, catalog.read(file)) for pattern in (r"def test_", r"@pytest.mark.slow\n"))
        assert len(slow) < len(tests), f"{file}: mark the whole file as slow"


def test_markers_are_found_on_parameters_too():
    for file in catalog.tests_of("clients") + catalog.tests_of("console"):
        for name in "smoke", "slow", "long", "alone", "uses":
            assert (name in catalog.markers_of(file).of_any) == (f"mark.{name}" in catalog.read(file)), file
    assert "zone_loss" in contents(plan.smoke())


def test_the_catalog_names_only_what_exists():
    services = changes.services("built-on")
    assert set().union(*services.values()) <= services.keys()
    for test in changes.all_tests():
        assert (catalog.ROOT / test).exists()
        assert set(catalog.markers_of(test).of_any.get("uses", [])) <= {*services, catalog.ALL}, test
    assert {name for part in catalog.END_TO_END.values() for name in part.uses} <= {*services, catalog.ALL}


def test_each_client_test_is_in_the_folder_of_a_service():
    services = {path.name for path in (catalog.ROOT / "cluster/services").iterdir()}
    assert {file.split("/")[2] for file in catalog.tests_of("clients")} == services


def test_the_smoke_run_has_every_smoke_test_and_no_benchmark():
    chosen = plan.smoke()
    files = [file for job in chosen.jobs for file in job.tests]
    assert sorted(files) == sorted(
        file for file in changes.all_tests() if "smoke" in catalog.markers_of(file).of_any and file.endswith(".py"))
    assert f"--exclude={plan.BENCHMARKS}" in chosen.packages and "benchmarks" not in contents(chosen)


def names(chosen):
    return [job.name for job in chosen.jobs]


def test_every_job_is_run_by_some_rotation():
    for share in SHARES[::7]:
        whole = names(plan.everything(PARTS, False, share + 1, []))
        rotations = [names(plan.rest(PARTS, share + 1, rotation, [])) for rotation in range(len(whole))]
        assert {rotation[0] for rotation in rotations} == set(whole) - set(names(plan.smoke()))


def test_the_rest_begins_with_what_the_latest_commits_can_affect():
    order = names(plan.rest(PARTS, 1, 0, ["Cargo.lock", "cluster/services/fis/src/lib.rs"]))
    assert order.index("clients: fis") < order.index("clients: acm")
    assert sorted(order) == sorted(names(plan.rest(PARTS, 1, 0, [])))


def test_a_name_selects_its_files_and_the_long_ones():
    assert contents(plan.named(["life_c"], False, 1)) == {"clients", "life_cycle"}
    assert names(plan.named(["rds/mysql", "s3_wire"], False, 1)) == ["clients: rds/mysql", "clients: s3"]
    by_path = plan.named(["tests/clients/rds/mysql/", "tests/clients/s3/test_s3_wire.py"], False, 1)
    assert by_path == plan.named(["rds/mysql", "s3_wire"], False, 1)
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
    whole = plan.everything(plan.default_parts(is_long=True, has_docker=True), True, 1, [])
    terraform, others = (plan.matching(whole, re.compile(pattern)) for pattern in ("^terraform", "^(?!terraform)"))
    assert [file for job in terraform.jobs for file in job.arguments] == catalog.tests_of("terraform")
    assert sorted(job.name for job in terraform.jobs + others.jobs) == sorted({job.name for job in whole.jobs})
    assert (terraform.packages, others.packages) == ((), plan.WORKSPACE)


def test_jobs_that_overload_the_machine_run_alone():
    jobs = plan.everything(["clients", "terraform", "manual"], True, 1, []).jobs
    alone = [job.name for job in jobs if job.is_alone]
    assert alone == ["long: rds_utilization", "long: overload", "terraform_overload", "manual: overload"]
    jobs = plan.named(["clients", "terraform", "manual"], False, 1).jobs
    assert [job.name for job in jobs if job.is_alone] == ["terraform_overload"]


def test_the_jobs_of_the_long_manual_run_each_page_once():
    jobs = plan.named(["manual"], True, 1).jobs
    pages = {job.name: re.findall(r"\[(.+?)\]", job.arguments[1]) for job in jobs}
    assert sorted(page for some in pages.values() for page in some) == sorted(filter(catalog.is_runnable, catalog.pages()))
    assert max(map(len, pages.values())) == plan.PAGES_PER_JOB
    assert pages["manual: overload"] == ["docs/services/cloudwatch/README.md", "docs/services/dynamodb/scaling.md"]
    assert [job.name for job in jobs if "not work_as_written" in job.arguments[1]] == ["manual"]
    assert [job.name for job in plan.named(["manual"], False, 1).jobs] == ["manual"]
