"""The parts of the test suite, the services that they cover, and the tests that are too long for every run."""

import functools
import pathlib
import sys
from dataclasses import dataclass

sys.path.insert(0, str(pathlib.Path(__file__).parents[1] / "manual"))
import pages as manual

ROOT = pathlib.Path(__file__).resolve().parents[2]

# Each is a function of `step`, except for `share`.
PARTS = """format lints dependencies units clients console terraform observability javascript manual histories databases broken
    slow-link redis-suite postgresql-versions released upgrade plugin bugs rehearsed example package checkout article image
    containers machines share""".split()
# They run while the code compiles, and their failure ends the run.
CHECKS = ("format", "lints", "dependencies")
LONG_PARTS = ("terraform", "broken", "slow-link", "redis-suite", "rehearsed", "example", "package", "checkout", "article",
    "image", "postgresql-versions", "machines")
DOCKER_PARTS = ("image", "containers")
# They exit with 3 if they lack Docker or root's rights.
SKIPPABLE_PARTS = ("example", "package", "checkout", "machines", *DOCKER_PARTS)
# The kernel gives all containers together the share of one process, so busy tests would starve their nodes. The story's alarm
# needs most of a core for its database, and `broken` compiles.
EXCLUSIVE_PARTS = ("broken", "rehearsed", "example", "package", "checkout", "article", "machines", *DOCKER_PARTS)
# Their long tests start dozens of busy processes, which would starve other jobs for minutes, or be starved by them.
OVERLOADING_FILES = (
    "tests/clients/test_overload.py",
    "tests/clients/test_rds_utilization.py",
    "tests/terraform/test_terraform_overload.py",
)
# Their long commands must sustain a load, for an alarm on CPU use or for a split.
OVERLOADING_PAGES = ("docs/services/cloudwatch/README.md", "docs/services/dynamodb/scaling.md")
# The sources of the parts that aren't in tests/PART.
PART_FOLDERS = {
    "javascript": "tests/clients/javascript",
    "plugin": "tests/python",
    "bugs": "docs/examples/bugs",
    "rehearsed": "tests/terraform",
    "example": "tests/python",
    "checkout": "tests/package",
    "image": "tests/package",
    "article": "scripts/lib/story",
    "containers": "tests/docker",
}

# The client tests that share a region, by the beginnings of their file names. The longest match counts.
CLIENT_GROUPS = {
    "tables": "table backup stream global_indexes items partiql queries transaction large_pages libraries shop",
    "partitions": "table_logical table_moves table_nodes table_split table_throughput",
    "rds": "rds database",
    "replicas": "rds_accounts rds_backups rds_encryption rds_recovery rds_regions",
    "mysql": "mysql",
    "ec2": "ec2 launch_templates",
    "networks": "vpc route53 acm cloud_config user_data",
    "volumes": "ec2_disks ec2_images ec2_snapshots ec2_volumes",
    "ssm": "ssm inspector runbook",
    "stacks": "stack cloudformation check",
    "queues": "sqs logs",
    "functions": "lambda events",
    "caches": "cache dax",
    "config": "config compliance",
    "monitoring": "alarm metric monitoring notifications topic sns mail autoscaling scaling_permissions growth schedule",
    "beanstalk": "beanstalk",
    "scaling": "scaling_groups load_balancer network_load classic_load",
    "s3": "s3 bucket multipart",
    "iam": "iam account federation saml sessions passwords root_user signatures source_address instances",
    "trails": "trail cloudtrail story",
    "faults": "fis injected_faults",
    "overload": "overload rds_utilization",
    "rehearsal": "rehearsal",
    "keys": "kms key secret parameter rotation sealing plaintexts encryption",
    "permissions": "derived_permissions indirect_permissions tagging custodian",
    "recovery": "region_backup region_recovery",
    "joined": "joined",
    "region": "",
}

# They take over four minutes.
SLOW_JOBS = ("histories", "console", "units", "manual", "clients: replicas", "clients: iam", "clients: region", "clients: caches",
    "clients: monitoring", "clients: functions", "clients: recovery", "clients: permissions", "clients: s3",
    "clients: rehearsal", "databases", "released", "terraform", "rehearsed: terraform", "postgresql-versions")

# Files of client tests that take a minute or more each. A default run has one share of them and of the manual's pages, so
# none of them may be the only test of a capability.
LONG_FILES = """alarm_takeover backup_takeover cache_recovery compliance_story databases_story ec2_story growth_story
    life_cycle rds_divergence s3_large_faults s3_many_objects stack_repeats""".split()
# The same, but all their tests need BREAKWATER_LONG.
LONG_ONLY_FILES = """beanstalk_deployments beanstalk_platforms beanstalk_story custodian mysql_regions mysql_suites
    mysql_wordpress runbook_story scaling_groups_faults ssm_commands_faults ssm_sessions_faults ssm_windows_faults
    stack_architecture stack_faults events_faults lambda_faults""".split()
# This one waits for a hundred restarts of control nodes, which takes a quarter of an hour.
UNSHARED_FILES = ("tests/clients/test_stack_faults.py",)
DEFAULT_PAGES = ("README.md", "docs/guides/chaos.md")
SHARES = 15


@dataclass(frozen=True)
class Service:
    """The fields have words that are separated by spaces."""

    # A test that has one of these words uses the service.
    words: str
    # The services that it uses without a test naming them. Dependencies between packages needn't be listed.
    built_on: str = ""
    # Its code outside of cluster/services/NAME.
    folders: str = ""


# A change of code that belongs to none of these runs everything. IAM, STS and KMS aren't here, because every test needs them.
SERVICES = {
    "acm": Service("acm certificatemanager aws_acm", "route53"),
    "autoscaling": Service("application-autoscaling applicationautoscaling appautoscaling", "cloudwatch dynamodb"),
    "cloudformation": Service("cloudformation cdk"),
    "cloudtrail": Service("cloudtrail", "s3"),
    "cloudwatch": Service("cloudwatch"),
    "config": Service('"config" configservice aws::config aws_config_config'),
    "console": Service("_console selenium scripts/console", folders="cluster/console"),
    "dax": Service("dax", "dynamodb", "nodes/dax cluster/contracts/dax"),
    "dynamodb": Service("dynamodb dynamo table", folders="nodes/dynamo cluster/items"),
    "ec2": Service("ec2 compute-node", folders="nodes/compute"),
    "ec2-autoscaling": Service("autoscaling", "ec2 elasticloadbalancing cloudwatch"),
    "elasticache": Service("elasticache cache-node", folders="nodes/cache cluster/contracts/cache"),
    "elasticbeanstalk": Service("elasticbeanstalk beanstalk", "cloudformation ec2-autoscaling s3 rds sqs logs"),
    "elasticloadbalancing": Service("elbv2 elasticloadbalancing elasticloadbalancingv2 aws_lb", "ec2"),
    "eventbridge": Service('"events" aws::events aws_cloudwatch_event', "sqs"),
    "fis": Service("fis"),
    "inspector2": Service("inspector2 inspector", "ssm"),
    "lambda": Service('"lambda" aws::lambda aws::serverless aws_lambda', "ec2 sqs logs", "cluster/contracts/lambda"),
    "logs": Service('"logs" aws::logs aws_cloudwatch_log'),
    "rds": Service("rds sql-node aws_db", folders="nodes/sql cluster/contracts/sql"),
    "route53": Service("route53 aws_route53", "ec2", "cluster/contracts/zones"),
    "s3": Service("s3 s3api s3control"),
    "scheduler": Service("scheduler", "sqs"),
    "secretsmanager": Service("secretsmanager"),
    "sns": Service("sns"),
    "sqs": Service("sqs"),
    "ssm": Service("ssm", "ec2"),
    "tagging": Service("resourcegroupstaggingapi custodian"),
}
# These only assemble the others, so being recompiled changes nothing else in them.
ASSEMBLING_FOLDERS = ("nodes/control", "nodes/control/check", "cluster/breakwater", "cluster/topology", "tests", "tests/fuzz")
# They run after a change of any service.
ALWAYS_AFFECTED = ("tests/clients/test_derived_permissions.py", "README.md", "tests/released")


def paths(pattern: str) -> list[str]:
    return sorted(str(path.relative_to(ROOT)) for path in ROOT.glob(pattern) if path.is_file())


def client_file(name: str) -> str:
    return f"tests/clients/test_{name}.py"


def group_of(file: str) -> str:
    prefixes = [(prefix, group) for group, words in CLIENT_GROUPS.items() for prefix in words.split(" ")]
    return max(pair for pair in prefixes if file.startswith(f"tests/clients/test_{pair[0]}"))[1]


def pages() -> list[str]:
    return ["README.md", *paths("docs/**/*.md")]


@functools.cache
def has_commands(page: str, long: bool) -> bool:
    return any(manual.commands((ROOT / page).read_text(), long))


def is_runnable(page: str) -> bool:
    """Whether tests/manual has commands to run for it."""
    return page not in manual.RUN_ELSEWHERE and has_commands(page, long=True)


def long_tests() -> list[str]:
    other_pages = [page for page in pages() if is_runnable(page) and page not in DEFAULT_PAGES]
    # Pages that run nothing without --long come last, so that each share gets as many of the others.
    other_pages.sort(key=lambda page: not has_commands(page, long=False))
    return [*map(client_file, LONG_ONLY_FILES + LONG_FILES), *other_pages]


def share(number: int) -> list[str]:
    """The numbers begin at 1."""
    return [test for test in long_tests() if test not in UNSHARED_FILES][number - 1::SHARES]


@functools.cache
def slow_tests() -> list[str]:
    """Returns the lines of the file `slow_tests`, as the beginnings of pytest's ids."""
    lines = (ROOT / "tests/runner/slow_tests").read_text().splitlines()
    return [line for line in lines if line and not line.startswith("#")]


def slow_share(number: int) -> list[str]:
    return slow_tests()[number - 1::SHARES]


def file_of(slow_test: str) -> str:
    return f"tests/{slow_test.partition('::')[0]}"


def tests_of(part: str) -> list[str]:
    """The files or the folder that can be selected of an end-to-end part."""
    if part in ("clients", "console", "terraform"):
        return paths(f"tests/{part}/test_*.py")
    return pages() if part == "manual" else [PART_FOLDERS.get(part, f"tests/{part}")]
