"""`breakwater shell`, and the operations of sessions."""

import json
import random
import signal
import urllib.error
import urllib.request

import pytest
from botocore.exceptions import ClientError
from calls import outcome
from ec2_lab import poll
from identities import allow, name, remove_role, role_for, trust
from shell_client import open_terminal, run_shell

pytestmark = pytest.mark.uses("cloudtrail", "ec2")

FAILURE = 255


@pytest.fixture(scope="module")
def instance(fleet):
    return fleet.launch({"team": "shop"})


def sessions(ssm, state, **filters):
    return ssm.describe_sessions(State=state, Filters=[{"key": key, "value": value} for key, value in filters.items()])[
        "Sessions"
    ]


def variables_of(key):
    names = {"AccessKeyId": "AWS_ACCESS_KEY_ID", "SecretAccessKey": "AWS_SECRET_ACCESS_KEY", "SessionToken": "AWS_SESSION_TOKEN"}
    return {variable: key[member] for member, variable in names.items() if member in key}


def test_a_terminal_passes_on_its_size_ctrl_c_and_the_exit_code(ssm, instance):
    with open_terminal(instance.id) as terminal:
        assert terminal.output('echo "$(id -un) $(sudo id -un) $PWD $TERM"') == "ssm-user root /home/ssm-user vt100"
        assert terminal.output("stty size") == "24 80"
        terminal.resize(50, 132)
        poll("the new size", lambda: terminal.output("stty size") == "50 132")
        terminal.type("sh -c 'echo asleep-$((1+1)); exec sleep 1000'\r")
        terminal.expect("asleep-2")
        terminal.type("\x03")
        terminal.expect("$ ")
        assert terminal.output("echo $?") == "130"
        # The instance's own systemd has started the shell, so it has the instance's limits.
        assert "breakwater-session@" in terminal.output("cat /proc/self/cgroup")
        assert terminal.output("stat -c '%U %a' /run/breakwater-session.sock") == "root 600"
        [active] = sessions(ssm, "Active", Target=instance.id)
        assert active["Status"] == "Connected"
        terminal.type("exit 7\r")
        assert terminal.wait() == 7
    assert sessions(ssm, "Active", Target=instance.id) == []
    [ended] = sessions(ssm, "History", SessionId=active["SessionId"])
    assert ended["Status"] == "Terminated" and ended["EndDate"] >= ended["StartDate"]


@pytest.mark.smoke("breakwater shell")
def test_without_a_terminal_bytes_pass_unchanged(instance):
    result = run_shell(instance.id, b"echo $AWS_REGION >/dev/stdout; echo problem >&2; test -t 0 || exit 3")
    assert (result.returncode, result.stdout, result.stderr) == (3, b"us-east-1\n", b"problem\n")
    # It is more than all buffers hold, and the shell doesn't read at first.
    data = random.Random(1).randbytes(3_000_000)
    result = run_shell(instance.id, b"sleep 1; exec cat\n" + data)
    assert result.returncode == 0 and result.stdout == data
    assert run_shell(instance.id, b"kill -9 $$\n" + data).returncode == 128 + signal.SIGKILL


@pytest.mark.parametrize("cause", ["signal", "TerminateSession"])
def test_ending_a_session_hangs_up_its_programs_and_restores_the_terminal(ssm, instance, cause):
    with open_terminal(instance.id) as terminal:
        terminal.type("sh -c 'echo asleep-$((1+1)); exec sleep 1001'\r")
        terminal.expect("asleep-2")
        if cause == "signal":
            terminal.process.terminate()
            assert terminal.wait() == 128 + signal.SIGTERM
        else:
            ssm.terminate_session(SessionId=sessions(ssm, "Active", Target=instance.id)[0]["SessionId"])
            terminal.expect("The session was terminated")
            assert terminal.wait() == FAILURE
    assert sessions(ssm, "Active", Target=instance.id) == []
    poll("the program's exit", lambda: run_shell(instance.id, b"pgrep -fx 'sleep 1001'").returncode == 1)


def test_policies_decide_by_tag_and_by_the_sessions_owner(session, ssm, account, instance, new_user):
    def user_of(team):
        condition = {"StringEquals": {"ssm:resourceTag/team": team}}
        return new_user(
            allow("ssm:StartSession", f"arn:aws:ec2:*:{account}:instance/*", Condition=condition),
            allow("ssm:TerminateSession", "arn:aws:ssm:*:*:session/${aws:username}-*"),
        )

    def events_of(user, count):
        def read():
            found = session.client("cloudtrail").lookup_events(
                LookupAttributes=[{"AttributeKey": "Username", "AttributeValue": user.name}]
            )
            events = [
                json.loads(event["CloudTrailEvent"]) for event in found["Events"] if event["EventSource"] == "ssm.amazonaws.com"
            ]
            return events if len(events) >= count else None

        return poll("the events", read)

    member, stranger = user_of("shop"), user_of("billing")
    denied = run_shell(instance.id, b"true", **variables_of(stranger.key))
    assert denied.returncode == FAILURE and b"not authorized to perform: ssm:StartSession" in denied.stderr
    assert events_of(stranger, 1)[0]["errorCode"].startswith("AccessDenied")

    assert run_shell(instance.id, b"true", "--reason", "incident 7", **variables_of(member.key)).returncode == 0
    [ended] = sessions(ssm, "History", Owner=member.arn)
    assert ended["SessionId"].startswith(f"{member.name}-") and ended["Reason"] == "incident 7"
    events = {event["eventName"]: event for event in events_of(member, 2)}
    assert events["StartSession"]["requestParameters"] == {"target": instance.id, "reason": "incident 7"}
    assert events["StartSession"]["responseElements"]["sessionId"] == ended["SessionId"]
    assert "errorCode" not in events["TerminateSession"]

    started = member.client("ssm").start_session(Target=instance.id)
    assert outcome(stranger.client("ssm").terminate_session, SessionId=started["SessionId"]) == "AccessDeniedException"
    member.client("ssm").terminate_session(SessionId=started["SessionId"])
    assert started["TokenValue"] not in json.dumps(events_of(member, 4))


def test_a_role_that_may_only_start_sessions_leaves_none_behind(iam, sts, ssm, account, instance, tmp_path):
    role, session_name = role_for(iam, trust(account)), name("operator")
    try:
        document = json.dumps({"Version": "2012-10-17", "Statement": [allow("ssm:StartSession", "*")]})
        iam.put_role_policy(RoleName=role, PolicyName="start", PolicyDocument=document)
        request = {"RoleArn": f"arn:aws:iam::{account}:role/{role}", "RoleSessionName": session_name}
        poll("the role", lambda: outcome(sts.assume_role, **request) == "OK")
        assumed, file = sts.assume_role(**request), tmp_path / "credentials"
        file.write_text(
            "[operator]\n" + "".join(f"{key.lower()} = {value}\n" for key, value in variables_of(assumed["Credentials"]).items())
        )
        poll(
            "a session",
            lambda: not run_shell(instance.id, b"true", "--profile=operator", AWS_SHARED_CREDENTIALS_FILE=str(file)).returncode,
        )
    finally:
        remove_role(iam, role)
    [ended] = sessions(ssm, "History", Owner=assumed["AssumedRoleUser"]["Arn"])
    assert ended["SessionId"].startswith(f"{session_name}-")


def test_the_stream_needs_the_token_of_an_active_session(ssm, instance):
    def write(token, body=b'{"Offset": 0, "Data": ""}'):
        url = f"{ssm.meta.endpoint_url}{first['StreamUrl']}/write"
        try:
            with urllib.request.urlopen(urllib.request.Request(url, body, {"Authorization": f"Bearer {token}"})) as response:
                return response.status
        except urllib.error.HTTPError as error:
            return error.code

    first, second = (ssm.start_session(Target=instance.id) for _ in range(2))
    assert [write(token) for token in (first["TokenValue"], second["TokenValue"], "")] == [200, 410, 410]
    assert write(first["TokenValue"], b"{") == 400
    for started in (first, second):
        ssm.terminate_session(SessionId=started["SessionId"])
    assert write(first["TokenValue"]) == 410


def test_an_instance_has_at_most_20_sessions(ssm, instance):
    ids = [ssm.start_session(Target=instance.id)["SessionId"] for _ in range(20)]
    try:
        with pytest.raises(ClientError, match="has 20 sessions"):
            ssm.start_session(Target=instance.id)
    finally:
        for session_id in ids:
            ssm.terminate_session(SessionId=session_id)
    filters = [{"key": "Target", "value": instance.id}, {"key": "InvokedAfter", "value": "2020-01-01T00:00:00Z"}]
    pages = ssm.get_paginator("describe_sessions").paginate(State="History", Filters=filters, PaginationConfig={"PageSize": 7})
    history = list(pages.search("Sessions"))
    assert set(ids) <= {one["SessionId"] for one in history}
    assert history == sorted(history, key=lambda one: one["StartDate"], reverse=True)
    assert sessions(ssm, "History", InvokedBefore="2020-01-01T00:00:00Z") == []


def test_hosts_unknown_targets_and_documents_are_refused(ssm, instance):
    def find_host():
        nodes = ssm.get_paginator("describe_instance_information").paginate().search("InstanceInformationList")
        return next((node["InstanceId"] for node in nodes if "control-node" in node.get("Name", "")), None)

    for target, message in [
        (poll("a host", find_host), b"only EC2 instances"),
        ("i-0123456789abcdef0", b"isn't a managed instance"),
    ]:
        result = run_shell(target, b"true")
        assert result.returncode == FAILURE and message in result.stderr
        assert ssm.get_connection_status(Target=target)["Status"] == "notconnected"
    assert outcome(ssm.start_session, Target=instance.id, DocumentName="AWS-StartPortForwardingSession") == "InvalidDocument"
    assert b"the profile missing has no access key" in run_shell(instance.id, b"true", "--profile", "missing").stderr


def test_the_instances_role_must_allow_the_channels(fleet, ssm, instance):
    def wait_for_status(status):
        poll(status, lambda: all(ssm.get_connection_status(Target=instance.id)["Status"] == status for _ in range(6)))

    wait_for_status("connected")
    inline = {"RoleName": fleet.role, "PolicyName": "no-sessions"}
    deny = {"Effect": "Deny", "Action": "ssmmessages:CreateDataChannel", "Resource": "*"}
    fleet.iam.put_role_policy(**inline, PolicyDocument=json.dumps({"Version": "2012-10-17", "Statement": [deny]}))
    try:
        wait_for_status("notconnected")
        assert b"role doesn't allow ssmmessages:CreateDataChannel" in run_shell(instance.id, b"true").stderr
    finally:
        fleet.iam.delete_role_policy(**inline)
    wait_for_status("connected")


def test_stopping_the_instance_ends_the_command(fleet):
    instance = fleet.launch()
    with open_terminal(instance.id) as terminal:
        instance.stop()
        terminal.expect("breakwater: session ")
        assert terminal.wait() == FAILURE
    assert b"is not connected" in run_shell(instance.id, b"true").stderr


@pytest.mark.long
def test_a_session_without_a_client_ends_with_its_instance(fleet, ssm):
    instance = fleet.launch()
    session_id = ssm.start_session(Target=instance.id)["SessionId"]
    instance.stop()
    [ended] = poll("the session's end", lambda: sessions(ssm, "History", SessionId=session_id))
    assert ended["Details"] == "The instance was stopped."
