from derived.account import Account
from derived.fixtures import TAG_KEY, TAG_VALUE, Fixtures, Resource


def create(account: Account) -> Fixtures:
    logs = account.client("logs")
    logs.create_log_group(logGroupName="tagged", tags={TAG_KEY: TAG_VALUE})
    logs.create_log_stream(logGroupName="tagged", logStreamName="a")
    arn = logs.describe_log_groups(logGroupNamePrefix="tagged")["logGroups"][0]["logGroupArn"]
    query = logs.start_query(logGroupName="tagged", startTime=0, endTime=1, queryString="limit 1")["queryId"]
    by_arn = dict.fromkeys(("TagResource", "UntagResource", "ListTagsForResource"), arn)
    names = {"logGroupName": "tagged", "resourceArn": arn, "queryId": query}
    protection = {"PutLogGroupDeletionProtection": {"logGroupIdentifier": arn}}
    on_streams = ("CreateLogStream", "DeleteLogStream", "GetLogEvents", "PutLogEvents")
    stream = {"logGroupName": "tagged", "logStreamName": "a"}
    return Fixtures([
        Resource("log-group", f"{arn}:log-stream:", names, names_in=protection, denied_as=by_arn, tagging_arn=arn),
        Resource("log-stream", f"{arn}:log-stream:a", stream, only=on_streams, tagging_arn=arn),
    ], overrides={"CreateLogGroup": {"tags": {TAG_KEY: TAG_VALUE}}})
