import contextlib
import http.client
import io
import pathlib
import time
import zipfile

from beanstalk_lab import ASG, HTTP_PORTS, LAUNCH, PROPERTIES, PYTHON, option_settings

from story.checks import TIMEOUT_S, require, wait_for
from story.context import BACKENDS_PARAMETER, Chapter, Story
from story.load import Load, send
from story.output import passed
from story.region import ZONES

SOURCE = pathlib.Path(__file__).parents[1] / "shop"
APPLICATION, ENVIRONMENT, VERSION = "shop", "shop-live", "v1"
# Each instance installs the shop's dependencies.
DEPLOYMENT_TIMEOUT_S = 2 * TIMEOUT_S


def upload_version(story: Story) -> None:
    beanstalk, bundle = story.client("elasticbeanstalk"), io.BytesIO()
    with zipfile.ZipFile(bundle, "w") as archive:
        for name in "application.py", "requirements.txt":
            archive.writestr(name, (SOURCE / name).read_text())
    source = {"S3Bucket": beanstalk.create_storage_location()["S3Bucket"], "S3Key": f"{APPLICATION}/{VERSION}.zip"}
    story.client("s3").put_object(Bucket=source["S3Bucket"], Key=source["S3Key"], Body=bundle.getvalue())
    beanstalk.create_application_version(
        ApplicationName=APPLICATION, VersionLabel=VERSION, SourceBundle=source, AutoCreateApplication=True
    )


def create_environment(story: Story) -> str:
    """Returns its address."""
    beanstalk, outputs = story.client("elasticbeanstalk"), story.outputs
    settings = option_settings({
        "aws:ec2:vpc": {"VPCId": outputs["Vpc"], "Subnets": outputs["Subnets"], "ELBSubnets": outputs["Subnets"]},
        "aws:elasticbeanstalk:command": {"Timeout": DEPLOYMENT_TIMEOUT_S},
        ASG: {"MinSize": len(ZONES), "MaxSize": len(ZONES)},
        LAUNCH: {"IamInstanceProfile": outputs["WebProfile"], "SecurityGroups": outputs["WebGroup"]},
        PROPERTIES: {"DATABASE_SECRET": outputs["Secret"], "BACKENDS_PARAMETER": BACKENDS_PARAMETER},
    })
    beanstalk.create_environment(
        ApplicationName=APPLICATION,
        EnvironmentName=ENVIRONMENT,
        VersionLabel=VERSION,
        SolutionStackName=PYTHON,
        OptionSettings=settings,
    )

    def is_ready() -> bool:
        ready = beanstalk.describe_environments(EnvironmentNames=[ENVIRONMENT])["Environments"][0]["Status"] == "Ready"
        errors = beanstalk.describe_events(EnvironmentName=ENVIRONMENT, Severity="ERROR")["Events"]
        require(not errors, "The deployment failed:\n" + "\n".join(event["Message"] for event in reversed(errors)))
        return ready

    wait_for("the instances to install and start the shop", is_ready, timeout_s=DEPLOYMENT_TIMEOUT_S)
    return beanstalk.describe_environments(EnvironmentNames=[ENVIRONMENT])["Environments"][0]["CNAME"]


def find_port(address: str) -> int:
    """A region that may not listen on port 80 uses 8080."""
    for port in HTTP_PORTS:
        with contextlib.closing(http.client.HTTPConnection(address, port, timeout=10)) as connection:
            error, _ = send(connection, "GET", "/", None)
        if not error:
            return port
    return 0


def wait_for_all_instances(load: Load) -> None:
    def instances() -> set[str]:
        return {result.instance for result in load.since(max(start, time.monotonic() - 5)).successes()}

    start = time.monotonic()
    wait_for(f"responses of {len(ZONES)} instances", instances, lambda found: len(found) >= len(ZONES))


def run(story: Story) -> None:
    with story.connect() as database:
        database.execute((SOURCE / "schema.sql").read_text())
    upload_version(story)
    address = create_environment(story)
    resources = story.client("elasticbeanstalk").describe_environment_resources(EnvironmentName=ENVIRONMENT)
    ids = [instance["Id"] for instance in resources["EnvironmentResources"]["Instances"]]
    reservations = story.client("ec2").describe_instances(InstanceIds=ids)["Reservations"]
    zones = sorted(instance["Placement"]["AvailabilityZone"] for group in reservations for instance in group["Instances"])
    require(zones == list(ZONES), f"Expected an instance in each zone, but they are in {zones}.")
    passed("Elastic Beanstalk launched an instance in each zone, and deployed the Flask application.")

    story.load = Load(address, wait_for("the first response", lambda: find_port(address)))
    wait_for_all_instances(story.load)
    passed(f"All three respond through the load balancer: {story.load.url}/bestsellers")
    story.load.sample(20, "order")
    passed(f"The first {story.check_orders()} orders are in PostgreSQL, and {story.check_carts()} carts in DynamoDB.")


CHAPTER = Chapter(
    "shop",
    "The shop on Elastic Beanstalk",
    "The shop reads the secret with its instance's role. From here to the end, customers browse, fill carts and place orders. "
    "They never retry, so every failed request counts as an error.",
    run,
    needs=("stack",),
)
