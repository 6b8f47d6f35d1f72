"""RDS: real PostgreSQL servers behind endpoints that stay, with a standby that takes over by itself and read replicas."""

import psycopg
import pytest
from calls import chaos, outcome
from databases import PASSWORD, Writer, ask, ask_again, available, create, delete, describe, has_standby, zones
from identities import ONCE, Person, allow, name, policy, settles
from own_region import wait_for


@pytest.fixture(scope="module")
def rds(session):
    return session.client("rds", config=ONCE)


@pytest.fixture(scope="module")
def instance(rds):
    instance = create(rds, MultiAZ=True)
    yield instance
    delete(rds, instance)


def server(session, rds, instance):
    """The address of the server behind the endpoint. None while a failover cuts the connection."""
    try:
        return ask(session, rds, instance, "SELECT host(inet_server_addr())")
    except psycopg.OperationalError:
        return None


@pytest.mark.smoke("rds")
def test_programs_find_postgresql_with_the_rights_that_rds_gives(session, rds, instance):
    shown = describe(rds, instance)
    assert (shown["DBInstanceStatus"], shown["MultiAZ"], shown["Engine"]) == ("available", True, "postgres")
    [(version,)] = ask(session, rds, instance, "SHOW server_version")
    assert version.startswith(shown["EngineVersion"])
    ask(session, rds, instance, "CREATE EXTENSION pgcrypto")
    ask(session, rds, instance, "CREATE ROLE reader LOGIN PASSWORD 'another9'")
    assert ask(session, rds, instance, "SELECT 1", user="reader", password="another9") == [(1,)]
    for refused in ("COPY (SELECT 1) TO PROGRAM 'true'", "GRANT pg_execute_server_program TO app",
                    "ALTER SYSTEM SET port = 1", "SELECT pg_read_file('postgresql.conf')", "ALTER ROLE rdsadmin PASSWORD 'x'"):
        with pytest.raises(psycopg.errors.InsufficientPrivilege):
            ask(session, rds, instance, refused)
    for wrong in ({"password": "wrong999"}, {"user": "rdsadmin"}):
        with pytest.raises(psycopg.OperationalError):
            ask(session, rds, instance, "SELECT 1", **wrong)


@pytest.mark.slow
def test_the_standby_takes_over_and_no_acknowledged_commit_is_lost(session, rds, instance):
    ask(session, rds, instance, "CREATE TABLE numbers (n integer PRIMARY KEY)")
    has_standby(rds, instance)
    writer = Writer(session, rds, instance)
    writer.start()
    try:
        for fault, undo in (("kill", "start"), ("pause", "resume"), ("kill", "start")):
            writer.goes_on()
            before = has_standby(rds, instance)
            host = f"sql-node-{before[0][-1]}1"
            assert host in chaos(fault, f"sql-primary:{instance}")
            try:
                writer.goes_on()
                assert zones(rds, instance)[0] == before[1]
            finally:
                chaos(undo, host)
            # The former primary becomes the standby.
            assert sorted(has_standby(rds, instance)) == sorted(before)
        # Somebody asks for it.
        before = has_standby(rds, instance)
        rds.reboot_db_instance(DBInstanceIdentifier=instance, ForceFailover=True)
        # The former primary follows only once the endpoint leads to its successor.
        wait_for("the standby leads", lambda: zones(rds, instance) == (before[1], before[0]))
        writer.goes_on()
    finally:
        writer.over.set()
        writer.join()
    kept = {n for (n,) in ask(session, rds, instance, "SELECT n FROM numbers")}
    assert not set(writer.acknowledged) - kept


@pytest.mark.smoke
def test_without_its_standby_an_instance_goes_on(session, rds, instance):
    ask(session, rds, instance, "CREATE TABLE IF NOT EXISTS alone (n integer)")
    primary, standby = has_standby(rds, instance)
    host = f"sql-node-{standby[-1]}1"
    assert host in chaos("kill", f"sql-standby:{instance}")
    try:
        ask(session, rds, instance, "INSERT INTO alone VALUES (1)")
        assert zones(rds, instance) == (primary, None)
    finally:
        chaos("start", host)
    assert has_standby(rds, instance) == (primary, standby)


def test_read_replicas_follow_refuse_writes_and_can_be_promoted(session, rds, instance):
    ask(session, rds, instance, "CREATE TABLE read_here AS SELECT 1 AS n")
    replica = name("replica")
    made = rds.create_db_instance_read_replica(DBInstanceIdentifier=replica, SourceDBInstanceIdentifier=instance)["DBInstance"]
    assert made["ReadReplicaSourceDBInstanceIdentifier"] == instance
    available(rds, replica)
    # One of its own.
    further = name("further")
    rds.create_db_instance_read_replica(DBInstanceIdentifier=further, SourceDBInstanceIdentifier=replica)
    available(rds, further)
    try:
        assert describe(rds, instance)["ReadReplicaDBInstanceIdentifiers"] == [replica]
        assert describe(rds, replica)["ReadReplicaDBInstanceIdentifiers"] == [further]
        ask(session, rds, instance, "INSERT INTO read_here VALUES (2)")
        rows = "SELECT n FROM read_here ORDER BY n"
        wait_for("the replica has it", lambda: ask(session, rds, replica, rows) == [(1,), (2,)])
        with pytest.raises(psycopg.errors.ReadOnlySqlTransaction):
            ask(session, rds, replica, "INSERT INTO read_here VALUES (3)")
        # It follows the new primary.
        has_standby(rds, instance)
        former = server(session, rds, instance)
        rds.reboot_db_instance(DBInstanceIdentifier=instance, ForceFailover=True)
        wait_for("the endpoint leads to the standby", lambda: server(session, rds, instance) not in (None, former))
        ask(session, rds, instance, "INSERT INTO read_here VALUES (4)")
        for one in (replica, further):
            wait_for("the replica has it", lambda one=one: ask_again(session, rds, one, rows) == [(1,), (2,), (4,)])

        started = ask(session, rds, further, "SELECT pg_postmaster_start_time()")
        rds.promote_read_replica(DBInstanceIdentifier=replica)
        wait_for("it is available", lambda: describe(rds, replica)["DBInstanceStatus"] == "available")
        assert "ReadReplicaSourceDBInstanceIdentifier" not in describe(rds, replica)
        ask_again(session, rds, replica, "INSERT INTO read_here VALUES (5)")
        assert (5,) not in ask(session, rds, instance, rows)
        wait_for("the further one follows it", lambda: (5,) in ask(session, rds, further, rows))
        assert ask(session, rds, further, "SELECT pg_postmaster_start_time()") == started, "it needs no new copy"
    finally:
        delete(rds, further)
        delete(rds, replica)


def test_an_instance_is_modified_rebooted_tagged_and_protected(session, rds):
    changed = create(rds, Tags=[{"Key": "team", "Value": "shop"}], DeletionProtection=True)
    arn = describe(rds, changed)["DBInstanceArn"]
    rds.add_tags_to_resource(ResourceName=arn, Tags=[{"Key": "stage", "Value": "test"}])
    rds.remove_tags_from_resource(ResourceName=arn, TagKeys=["team"])
    assert rds.list_tags_for_resource(ResourceName=arn)["TagList"] == [{"Key": "stage", "Value": "test"}]
    assert outcome(rds.delete_db_instance, DBInstanceIdentifier=changed, SkipFinalSnapshot=True) == "InvalidParameterCombination"

    rds.modify_db_instance(
        DBInstanceIdentifier=changed, MasterUserPassword="changed99", MultiAZ=True, DeletionProtection=False, AllocatedStorage=30,
        ApplyImmediately=True)
    has_standby(rds, changed)
    assert ask(session, rds, changed, "SELECT 1", password="changed99") == [(1,)]
    with pytest.raises(psycopg.OperationalError):
        ask(session, rds, changed, "SELECT 1")
    [(started,)] = ask(session, rds, changed, "SELECT pg_postmaster_start_time()", password="changed99")
    before = zones(rds, changed)
    rds.reboot_db_instance(DBInstanceIdentifier=changed)
    available(rds, changed)
    [(again,)] = ask(session, rds, changed, "SELECT pg_postmaster_start_time()", password="changed99")
    assert again > started and zones(rds, changed) == before
    delete(rds, changed)
    assert outcome(rds.describe_db_instances, DBInstanceIdentifier=changed) == "DBInstanceNotFound"


@pytest.mark.parametrize(("change", "code"), [
    ({"DBInstanceIdentifier": "a--b"}, "InvalidParameterValue"),
    ({"Engine": "oracle-ee"}, "InvalidParameterValue"),
    ({"EngineVersion": "9.3"}, "InvalidParameterCombination"),
    ({"DBInstanceClass": "large"}, "InvalidParameterValue"),
    ({"AllocatedStorage": 1}, "InvalidParameterCombination"),
    ({"MasterUserPassword": "short"}, "InvalidParameterValue"),
    ({"MasterUsername": "rdsadmin"}, "InvalidParameterValue"),
    ({"KmsKeyId": "alias/aws/rds"}, "InvalidParameterCombination"),
    ({"DBParameterGroupName": "none"}, "DBParameterGroupNotFound"),
])
def test_requests_that_cannot_be_served_are_refused(rds, change, code):
    request = {
        "DBInstanceIdentifier": name("db"), "Engine": "postgres", "DBInstanceClass": "db.t3.micro", "AllocatedStorage": 20,
        "MasterUsername": "app", "MasterUserPassword": PASSWORD, **change}
    assert outcome(rds.create_db_instance, **request) == code


def test_policies_decide_who_may_change_an_instance(session, rds, iam, instance):
    arn = describe(rds, instance)["DBInstanceArn"]
    person = Person(iam, session)
    try:
        iam.put_user_policy(
            UserName=person.name, PolicyName="reads", PolicyDocument=policy(allow("rds:DescribeDBInstances", arn)))
        client = person.client("rds")
        wait_for("the policy holds", lambda: outcome(client.describe_db_instances, DBInstanceIdentifier=instance) == "OK")
        assert outcome(client.reboot_db_instance, DBInstanceIdentifier=instance) == "AccessDenied"
    finally:
        person.remove()


def test_a_denial_by_tag_holds_for_descriptions_and_the_source_of_a_read_replica(session, rds, iam, instance):
    arn, person = describe(rds, instance)["DBInstanceArn"], Person(iam, session)
    try:
        rds.add_tags_to_resource(ResourceName=arn, Tags=[{"Key": "env", "Value": "prod"}])
        denial = {**allow("*", "*", Condition={"StringEquals": {"aws:ResourceTag/env": "prod"}}), "Effect": "Deny"}
        iam.put_user_policy(UserName=person.name, PolicyName="rds", PolicyDocument=policy(allow("rds:*", "*"), denial))
        create_replica = person.client("rds").create_db_instance_read_replica
        settles(create_replica, "DBInstanceNotFound", DBInstanceIdentifier=name("r"), SourceDBInstanceIdentifier="none")
        assert outcome(create_replica, DBInstanceIdentifier=name("r"), SourceDBInstanceIdentifier=instance) == "AccessDenied"
        describe_instances = person.client("rds").describe_db_instances
        assert outcome(describe_instances, DBInstanceIdentifier=instance) == "AccessDenied"
        assert outcome(describe_instances, DBInstanceIdentifier="none") == "DBInstanceNotFound"
    finally:
        rds.remove_tags_from_resource(ResourceName=arn, TagKeys=["env"])
        person.remove()


def test_iam_tokens_are_passwords_of_users_who_may_have_them(session, rds, iam, instance):
    rds.modify_db_instance(DBInstanceIdentifier=instance, EnableIAMDatabaseAuthentication=True)
    ask(session, rds, instance, "CREATE ROLE reader2 LOGIN")
    ask(session, rds, instance, "GRANT rds_iam TO reader2")
    shown = describe(rds, instance)
    person, endpoint = Person(iam, session), shown["Endpoint"]

    def logs_in(user, signer):
        token = signer.client("rds").generate_db_auth_token(endpoint["Address"], endpoint["Port"], user)
        try:
            return ask(session, rds, instance, "SELECT current_user::text", user="reader2", password=token) == [("reader2",)]
        except psycopg.OperationalError as e:
            assert "LDAP authentication failed" in str(e) or "no pg_hba.conf entry" in str(e) or "password" in str(e), e
            return False

    try:
        wait_for("the server takes tokens", lambda: logs_in("reader2", session))
        assert not logs_in("app", session), "a token of another user"
        assert not logs_in("reader2", person)
        account = shown["DBInstanceArn"].split(":")[4]
        users = f"arn:aws:rds-db:{session.region_name}:{account}:dbuser:{shown['DbiResourceId']}/reader2"
        iam.put_user_policy(UserName=person.name, PolicyName="connects", PolicyDocument=policy(allow("rds-db:connect", users)))
        wait_for("the policy holds", lambda: logs_in("reader2", person))
        # Others go on with their passwords.
        assert ask(session, rds, instance, "SELECT 1") == [(1,)]
        with pytest.raises(psycopg.OperationalError, match="password authentication failed"):
            ask(session, rds, instance, "SELECT 1", password="wrong999")
    finally:
        person.remove()
