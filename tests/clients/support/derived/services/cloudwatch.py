from derived.account import Account
from derived.fixtures import TAGS, Fixtures, Resource

NAME = "tagged"
METRIC_ALARM = {
    "Namespace": "shop", "MetricName": "orders", "Statistic": "Sum", "Period": 60, "EvaluationPeriods": 1, "Threshold": 1,
    "ComparisonOperator": "GreaterThanThreshold"}
BODY = '{"widgets": []}'


def create(account: Account) -> Fixtures:
    cloudwatch = account.client("cloudwatch")
    cloudwatch.put_metric_alarm(AlarmName=NAME, Tags=TAGS, **METRIC_ALARM)
    cloudwatch.put_dashboard(DashboardName=NAME, DashboardBody=BODY, Tags=TAGS)
    dashboard = cloudwatch.get_dashboard(DashboardName=NAME)["DashboardArn"]
    return Fixtures(
        [
            Resource("alarm", account.arn("cloudwatch", f"alarm:{NAME}"), {"AlarmName": NAME, "AlarmNames": [NAME]}),
            Resource("dashboard", dashboard, {"DashboardName": NAME, "DashboardNames": [NAME]}),
        ],
        values={"DashboardBody": BODY, "AlarmRule": "TRUE", "AlarmActions": [account.arn("sns", "alarms")]},
        overrides={"PutMetricAlarm": METRIC_ALARM},
    )
