"""A growing shop: its database is busy, somebody is told, a read replica helps, and all is well again.
`docs/services/cloudwatch/README.md` describes the same steps."""

import json
import os
import subprocess
import time

import pytest
from databases import SOON, create
from own_region import OwnRegion, wait_for
from subscribers import MailServer, Subscriber, subscribe

pytestmark = [pytest.mark.slow, pytest.mark.uses("cloudwatch", "rds", "sns")]

# Work for the processor alone, whatever the disk does.
REPORT = "SELECT sum(sqrt(n)) FROM generate_series(1, 300000) n;\n"
PERIOD_S = 60
# Percent of the cores that the instance may use. The load exceeds it even while other tests run on the same host.
BUSY = 10
CLIENTS = max(2, os.cpu_count() // 2)


@pytest.fixture
def own_region():
    region = OwnRegion()
    yield region
    region.remove()


def test_a_busy_database_is_told_of_within_two_periods(own_region, tmp_path):
    subscriber, script = Subscriber(), tmp_path / "report.sql"
    script.write_text(REPORT)
    with MailServer.started() as mail:
        own_region.settings = f'control-node: smtp = "127.0.0.1:{mail.server_address[1]}"\n'
        own_region.up()
        rds, sns, cloudwatch = (own_region.client(service) for service in ("rds", "sns", "cloudwatch"))
        topic = sns.create_topic(Name="operators")["TopicArn"]
        subscribe(sns, topic, subscriber, "/pager")
        sns.subscribe(TopicArn=topic, Protocol="email", Endpoint="operators@mail.example")
        mail.confirm()
        instance = create(rds)
        cloudwatch.put_metric_alarm(
            AlarmName="busy", Namespace="AWS/RDS", MetricName="CPUUtilization", Statistic="Average", Period=PERIOD_S,
            Dimensions=[{"Name": "DBInstanceIdentifier", "Value": instance}], EvaluationPeriods=1, Threshold=BUSY,
            ComparisonOperator="GreaterThanThreshold", AlarmActions=[topic], OKActions=[topic])
        at = rds.describe_db_instances(DBInstanceIdentifier=instance)["DBInstances"][0]["Endpoint"]
        connection = {"PGHOST": at["Address"], "PGPORT": str(at["Port"]), "PGUSER": "app", "PGPASSWORD": "secret99",
                      "PGDATABASE": "shop", "PGSSLMODE": "require", "PATH": "/usr/bin:/bin"}
        # A period begins: the first one that is busy as a whole.
        time.sleep(PERIOD_S - time.time() % PERIOD_S)
        began = time.monotonic()
        load = subprocess.Popen(
            ["pgbench", "-n", "-f", str(script), "-c", str(CLIENTS), "-j", "1", "-T", str(4 * PERIOD_S)], env=connection,
            stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        try:
            states = lambda: [json.loads(text)["NewStateValue"] for text in subscriber.texts("/pager")]
            while "ALARM" not in states():
                assert time.monotonic() - began < 2 * PERIOD_S + 15, "nobody was told in time"
                assert load.poll() is None, "the load ended"
                time.sleep(0.5)
            wait_for("the mail", lambda: any(subject.startswith('ALARM: "busy"') for subject in mail.subjects()))
            rds.create_db_instance_read_replica(DBInstanceIdentifier=f"{instance}-reports", SourceDBInstanceIdentifier=instance)
            rds.get_waiter("db_instance_available").wait(DBInstanceIdentifier=f"{instance}-reports", WaiterConfig=SOON)
        finally:
            # Reports are asked of the replica from now on.
            load.terminate()
            load.wait()
        began = time.monotonic()
        while states()[-1] != "OK":
            assert time.monotonic() - began < 3 * PERIOD_S, "the alarm stays"
            time.sleep(0.5)
    subscriber.server.shutdown()
