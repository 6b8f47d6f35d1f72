"""A database's CPUUtilization under load. It needs most of a core, so the runner starts nothing beside it."""

import contextlib
import datetime
import threading
import time

import psycopg
import pytest
import test_rds_classes
from databases import Writer, ask, available, has_standby, zones
from ec2_lab import poll
from test_rds_classes import new_instance, resize

pytestmark = [pytest.mark.alone, pytest.mark.uses("cloudwatch")]

REPORT = "SELECT sum(sqrt(n)) FROM generate_series(1, 300000) n"

rds, undo = test_rds_classes.rds, test_rds_classes.undo


@contextlib.contextmanager
def reports(connection_options, clients, interval_s):
    """Each client starts a query that needs only the CPU every `interval_s`, or as soon as the previous one has ended."""
    over = threading.Event()

    def run():
        while not over.is_set():
            with contextlib.suppress(psycopg.OperationalError), psycopg.connect(**connection_options) as connection:
                while not over.is_set():
                    due = time.monotonic() + interval_s
                    connection.execute(REPORT)
                    over.wait(due - time.monotonic())
            over.wait(0.1)

    threads = [threading.Thread(target=run) for _ in range(clients)]
    for thread in threads:
        thread.start()
    try:
        yield
    finally:
        over.set()
        for thread in threads:
            thread.join()


@pytest.mark.long
@pytest.mark.no_retry
def test_a_busy_instance_raises_the_alarm_and_a_larger_class_lowers_its_utilization(session, rds, undo):
    cloudwatch, instance = session.client("cloudwatch"), new_instance(rds, undo, MultiAZ=True)
    metric = {"Namespace": "AWS/RDS", "Dimensions": [{"Name": "DBInstanceIdentifier", "Value": instance}], "Period": 60}
    cloudwatch.put_metric_alarm(
        AlarmName=instance,
        MetricName="CPUUtilization",
        Statistic="Average",
        EvaluationPeriods=1,
        Threshold=60,
        ComparisonOperator="GreaterThanThreshold",
        **metric,
    )
    undo.callback(cloudwatch.delete_alarms, AlarmNames=[instance])

    def next_minute():
        return datetime.datetime.now(datetime.UTC).replace(second=0, microsecond=0) + datetime.timedelta(minutes=1)

    def average(metric_name, minute):
        period = {"StartTime": minute, "EndTime": minute + datetime.timedelta(minutes=1), "Statistics": ["Average"]}
        points = poll(
            metric_name, lambda: cloudwatch.get_metric_statistics(MetricName=metric_name, **metric, **period)["Datapoints"], 180
        )
        return points[0]["Average"]

    ask(session, rds, instance, "CREATE TABLE numbers (n integer PRIMARY KEY)")
    primary, standby = has_standby(rds, instance)
    writer = Writer(session, rds, instance)
    writer.start()
    undo.callback(writer.over.set)
    with reports(writer.place, clients=40, interval_s=0):
        poll("the alarm", lambda: cloudwatch.describe_alarms(AlarmNames=[instance], StateValue="ALARM")["MetricAlarms"], 240)
        assert zones(rds, instance) == (primary, standby), "the load causes no failover"
    with reports(writer.place, clients=2, interval_s=0.3):
        before = average("CPUUtilization", next_minute())
        resize(rds, instance, "db.m5.xlarge")
        available(rds, instance)
        writer.goes_on()
        minute = next_minute()
        after = average("CPUUtilization", minute)
    print(f"CPUUtilization: {before} before, {after} after")
    assert 0 < after < before and zones(rds, instance)[0] == standby
    assert average("WriteLatency", minute) > 0 and average("ReadLatency", minute) >= 0
    writer.over.set()
    writer.join()
    assert set(writer.acknowledged) <= {n for (n,) in ask(session, rds, instance, "SELECT n FROM numbers")}
