"""PartiQL: ExecuteStatement and BatchExecuteStatement."""

import uuid

import pytest
from botocore.config import Config
from botocore.exceptions import ClientError
from calls import error_of, make_table, outcome, until
from identities import ONCE, allow, policy, settles

pytestmark = pytest.mark.smoke


@pytest.fixture(scope="module")
def table(dynamodb):
    """Two partitions of ten items, with a local index on the colour."""
    index = {
        "IndexName": "by-colour",
        "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}, {"AttributeName": "colour", "KeyType": "RANGE"}],
        "Projection": {"ProjectionType": "KEYS_ONLY"},
    }
    name = make_table(
        dynamodb, range_type="N", attributes=[{"AttributeName": "colour", "AttributeType": "S"}],
        LocalSecondaryIndexes=[index],
    )
    for pk in "ab":
        for sk in range(10):
            item = {"pk": {"S": pk}, "sk": {"N": str(sk)}, "colour": {"S": "red" if sk % 2 else "blue"}}
            item["m"] = {"M": {"k": {"L": [{"N": str(sk)}, {"S": "x"}]}}}
            dynamodb.put_item(TableName=name, Item=item)
    yield name
    dynamodb.delete_table(TableName=name)


@pytest.fixture
def run(dynamodb):
    """Executes a statement and gives its items; `?` stand for the parameters."""

    def run(statement, *parameters, **more):
        if parameters:
            more["Parameters"] = list(parameters)
        return dynamodb.execute_statement(Statement=statement, **more)["Items"]

    return run


def refused(dynamodb, statement, **more):
    with pytest.raises(ClientError) as info:
        dynamodb.execute_statement(Statement=statement, **more)
    return error_of(info)


def pages(dynamodb, **arguments):
    """The items of each page."""
    found = []
    while True:
        answer = dynamodb.execute_statement(**arguments)
        found.append(answer["Items"])
        if "NextToken" not in answer:
            return found
        arguments["NextToken"] = answer["NextToken"]


@pytest.mark.parametrize(
    "condition,keys",
    [
        ("pk = 'a' AND sk < 3", ["a0", "a1", "a2"]),
        ("pk = 'a' AND sk BETWEEN 3 AND 4.5", ["a3", "a4"]),
        ("pk = 'a' AND sk IN [7, 1]", ["a1", "a7"]),
        ("pk IN ['b', 'a'] AND sk = 5", ["a5", "b5"]),
        ("(pk = 'a' AND sk = 1) OR (pk = 'b' AND sk >= 8)", ["a1", "b8", "b9"]),
        ("pk = 'a' AND colour = 'red' AND NOT sk > 3", ["a1", "a3"]),
        ("pk = 'a' AND sk < 2 AND absent IS MISSING AND colour IS STRING", ["a0", "a1"]),
        ("pk = 'a' AND sk <= 1 AND begins_with(colour, 'r')", ["a1"]),
        ("pk = 'a' AND contains(m.k, 4)", ["a4"]),
        ("pk = 'a' AND size(colour) = 4 AND sk < 3", ["a0", "a2"]),
        ("pk = 'a' AND attribute_type(colour, 'N')", []),
        ("pk = 'a' AND sk <= 2 ORDER BY sk DESC", ["a2", "a1", "a0"]),
        ("pk IN ['a', 'b'] AND sk < 2 ORDER BY pk DESC, sk ASC", ["b0", "b1", "a0", "a1"]),
    ],
)
def test_select_by_key(run, table, condition, keys):
    items = run(f'SELECT * FROM "{table}" WHERE {condition}', ConsistentRead=True)
    assert [item["pk"]["S"] + item["sk"]["N"] for item in items] == keys


def test_select_without_a_partition_key_scans(run, table):
    assert len(run(f'SELECT * FROM "{table}"', ConsistentRead=True)) == 20
    items = run(f'SELECT pk FROM "{table}" WHERE sk = ? OR sk = ?', {"N": "1"}, {"N": "2"}, ConsistentRead=True)
    assert sorted(item["pk"]["S"] for item in items) == ["a", "a", "b", "b"]


def test_select_paths_and_indexes(run, table):
    one = f"FROM \"{table}\" WHERE pk = 'a' AND sk = 7"
    assert run(f'SELECT m.k[1], "colour", absent {one}', ConsistentRead=True) == [
        {"k[1]": {"S": "x"}, "colour": {"S": "red"}}
    ]
    assert run(f"SELECT m.k {one}", ConsistentRead=True) == [{"k": {"L": [{"N": "7"}, {"S": "x"}]}}]
    red = f"FROM \"{table}\".\"by-colour\" WHERE pk = 'a' AND colour = 'red'"
    items = run(f"SELECT * {red}", ConsistentRead=True)
    assert [set(item) for item in items] == [{"pk", "sk", "colour"}] * 5
    # What the index doesn't have comes from the table.
    assert len(run(f"SELECT m {red} AND sk > 3", ConsistentRead=True)[0]["m"]["M"]["k"]["L"]) == 2


def test_pages(dynamodb, table):
    for condition, limit, count in [
        ("", 7, 20),
        ("WHERE pk = 'a'", 4, 10),
        ("WHERE pk IN ['a', 'b']", 3, 20),
        ("WHERE pk IN ['a', 'b'] ORDER BY pk, sk DESC", 10, 20),
        ("WHERE pk IN ['a', 'b'] AND sk IN [1, 2, 3]", 2, 6),
    ]:
        statement = f'SELECT pk, sk FROM "{table}" {condition}'
        found = pages(dynamodb, Statement=statement, Limit=limit, ConsistentRead=True)
        assert all(len(page) <= limit for page in found)
        items = [(item["pk"]["S"], item["sk"]["N"]) for page in found for item in page]
        assert len(items) == len(set(items)) == count, condition
    index = f'"{table}"."by-colour"'
    for condition, count in [("", 20), ("WHERE pk = 'a' ORDER BY colour DESC", 10), ("WHERE pk = 'a' AND colour = 'red'", 5)]:
        found = pages(dynamodb, Statement=f"SELECT * FROM {index} {condition}", Limit=3, ConsistentRead=True)
        assert len({(item["pk"]["S"], item["sk"]["N"]) for page in found for item in page}) == count, condition
    # The limit is of items examined, as in a Query.
    found = pages(dynamodb, Statement=f"SELECT * FROM \"{table}\" WHERE pk = 'a' AND colour = 'red'", Limit=2)
    assert [len(page) for page in found[:5]] == [1] * 5


def test_a_token_is_good_for_its_statement_alone(dynamodb, table, range_table):
    first = {"Statement": f'SELECT * FROM "{table}" WHERE pk = ?', "Parameters": [{"S": "a"}]}
    token = dynamodb.execute_statement(**first, Limit=1)["NextToken"]
    assert len(dynamodb.execute_statement(**first, Limit=2, NextToken=token)["Items"]) == 2
    mismatch = ("ValidationException", "NextToken does not match request")
    for other in [
        {**first, "Parameters": [{"S": "b"}]},
        {"Statement": f'SELECT * FROM "{table}" WHERE pk = \'a\''},
        {"Statement": f'SELECT * FROM "{range_table}" WHERE pk = ?', "Parameters": [{"S": "a"}]},
    ]:
        assert refused(dynamodb, other.pop("Statement"), NextToken=token, **other) == mismatch
    assert refused(dynamodb, f'SELECT * FROM "{table}"', NextToken="AAAA") == ("ValidationException", "Invalid NextToken")


def test_insert_update_delete(dynamodb, run, hash_table, key):
    table = f'"{hash_table}"'
    insert = f"INSERT INTO {table} VALUE {{'pk': ?, 'n': 1, 'l': [1, 'a'], 's': <<'x'>>, 'm': {{'k': null}}}}"
    assert run(insert, {"S": key}) == []
    assert refused(dynamodb, f"INSERT INTO {table} VALUE {{'pk': '{key}'}}") == (
        "DuplicateItemException", "Duplicate primary key exists in table",
    )
    item = {
        "pk": {"S": key}, "n": {"N": "1"}, "l": {"L": [{"N": "1"}, {"S": "a"}]}, "s": {"SS": ["x"]},
        "m": {"M": {"k": {"NULL": True}}},
    }
    assert run(f"SELECT * FROM {table} WHERE pk = '{key}'", ConsistentRead=True) == [item]
    where = f"WHERE pk = '{key}'"
    changed = run(
        f"UPDATE {table} SET n = n + ?, l = list_append(l, [true]) SET s = set_add(s, <<'y'>>) REMOVE m.k {where} "
        "RETURNING MODIFIED NEW *",
        {"N": "2"},
    )
    assert changed == [{"n": {"N": "3"}, "l": {"L": [{"N": "1"}, {"S": "a"}, {"BOOL": True}]}, "s": {"SS": ["x", "y"]}}]
    assert run(f"UPDATE {table} SET n = n - 1 {where} RETURNING MODIFIED OLD *") == [{"n": {"N": "3"}}]
    old = run(f"UPDATE {table} SET s = set_delete(s, <<'x', 'y'>>) {where} RETURNING ALL OLD *")[0]
    assert old["s"] == {"SS": ["x", "y"]}
    assert run(f"UPDATE {table} SET n = 0 {where}") == []
    assert "s" not in run(f"UPDATE {table} SET n = 5 {where} RETURNING ALL NEW *")[0]

    failed = ("ConditionalCheckFailedException", "The conditional request failed")
    assert refused(dynamodb, f"UPDATE {table} SET n = 1 WHERE pk = 'nobody'") == failed
    assert refused(dynamodb, f"DELETE FROM {table} {where} AND n = 1") == failed
    with pytest.raises(ClientError) as info:
        dynamodb.execute_statement(
            Statement=f"UPDATE {table} SET n = 1 {where} AND n = 1", ReturnValuesOnConditionCheckFailure="ALL_OLD"
        )
    assert info.value.response["Item"]["n"] == {"N": "5"}
    assert run(f"DELETE FROM {table} {where} AND n = 5 RETURNING ALL OLD *")[0]["n"] == {"N": "5"}
    # Of what isn't there, whatever else is asked of it.
    assert run(f"DELETE FROM {table} {where} AND n = 5 RETURNING ALL OLD *") == []


def test_consumed_capacity(dynamodb, table, hash_table, key):
    def units(statement, **more):
        answer = dynamodb.execute_statement(Statement=statement, ReturnConsumedCapacity="TOTAL", **more)
        return answer["ConsumedCapacity"]["CapacityUnits"]

    one = f"SELECT * FROM \"{table}\" WHERE pk = 'a' AND sk = 1"
    assert (units(one), units(one, ConsistentRead=True)) == (0.5, 1)
    assert units(f"SELECT * FROM \"{table}\" WHERE pk IN ['a', 'b'] AND sk = 1") == 1
    assert units(f"INSERT INTO \"{hash_table}\" VALUE {{'pk': '{key}'}}") == 1


@pytest.mark.parametrize(
    "statement,message",
    [
        ("SELEC * FROM {t}", "Statement wasn't well formed, can't be processed: Expected data manipulation"),
        ("SELECT * FROM {t} WHERE pk = ?", "Number of parameters in request and statement don't match."),
        (
            "SELECT * FROM {t} WHERE pk = 1",
            "Key attribute's data type should match its data type in table's schema: Key pk",
        ),
        ('SELECT * FROM {t}."nothing"', "The table does not have the specified index"),
        (
            "UPDATE {t} SET n = 1 WHERE pk = 'a'",
            "Where clause does not contain a mandatory equality on all key attributes",
        ),
        ("INSERT INTO {t} VALUE {{'pk': 'a'}}", "Key attribute should be present in the item: Key sk"),
        (
            "SELECT * FROM {t} WHERE begins_with(colour, 1)",
            "Incorrect operand type for operator or function; operator or function: begins_with, operand type: N",
        ),
    ],
)
def test_errors(dynamodb, table, statement, message):
    assert refused(dynamodb, statement.format(t=f'"{table}"')) == ("ValidationException", message)


def test_limits(session, dynamodb, table):
    assert refused(dynamodb, "SELECT * FROM nowhere") == ("ResourceNotFoundException", "Requested resource not found")
    longest = f'SELECT * FROM "{table}"'.ljust(8192)
    assert len(dynamodb.execute_statement(Statement=longest)["Items"]) == 20
    assert refused(dynamodb, longest + " ")[1].endswith("Member must have length less than or equal to 8192")
    unchecked = session.client("dynamodb", config=ONCE.merge(Config(parameter_validation=False)))
    assert refused(unchecked, longest, Limit=0)[1] == (
        "1 validation error detected: Value '0' at 'limit' failed to satisfy constraint: Member must have value greater "
        "than or equal to 1"
    )
    many = [{"Statement": f"SELECT * FROM \"{table}\" WHERE pk = 'a' AND sk = {n}"} for n in range(26)]
    assert len(dynamodb.batch_execute_statement(Statements=many[:25])["Responses"]) == 25
    with pytest.raises(ClientError) as info:
        dynamodb.batch_execute_statement(Statements=many)
    assert error_of(info)[1].endswith("Member must have length less than or equal to 25")


def test_batches_answer_statement_by_statement(dynamodb, table, hash_table, key):
    def batch(*statements, **more):
        answer = dynamodb.batch_execute_statement(Statements=[{"Statement": s, **more} for s in statements])
        return answer["Responses"]

    insert = f"INSERT INTO \"{hash_table}\" VALUE {{'pk': '{key}', 'n': 1}}"
    other = insert.replace(key, key + "2")
    assert batch(insert, other) == [{"TableName": hash_table}] * 2
    update = f"UPDATE \"{hash_table}\" SET n = 2 WHERE pk = '{key}' AND n = 7"
    duplicate, failed, syntax, absent = batch(
        other, update, "SELEC", "DELETE FROM nowhere WHERE pk = 'a'", ReturnValuesOnConditionCheckFailure="ALL_OLD"
    )
    assert duplicate["Error"]["Code"] == "DuplicateItem" and duplicate["TableName"] == hash_table
    assert failed["Error"] == {
        "Code": "ConditionalCheckFailed", "Message": "The conditional request failed",
        "Item": {"pk": {"S": key}, "n": {"N": "1"}},
    }
    assert (syntax["Error"]["Code"], set(syntax)) == ("ValidationError", {"Error"})
    assert absent == {"Error": {"Code": "ResourceNotFound", "Message": "Requested resource not found"}}

    read = f"SELECT n FROM \"{hash_table}\" WHERE pk = '{key}'"
    found, nothing, partial = batch(
        read, read.replace(key, "nobody"), f"SELECT * FROM \"{table}\" WHERE pk = 'a'", ConsistentRead=True
    )
    assert found == {"TableName": hash_table, "Item": {"n": {"N": "1"}}}
    assert nothing == {"TableName": hash_table}
    assert partial["Error"]["Message"] == (
        "Select statements within BatchExecuteStatement must specify the primary key in the where clause."
    )
    for statements, message in [
        ((read, insert), "Read and write requests together in the same batch is not supported."),
        ((update, update), "Provided list of item keys contains duplicates"),
    ]:
        with pytest.raises(ClientError) as info:
            batch(*statements)
        assert error_of(info) == ("ValidationException", message)


def test_policies_name_the_statements_action_and_keys(iam, session, table, person):
    """A user who may only SELECT, of one partition key and without scans."""
    client = person.client("dynamodb")
    arn = f"arn:aws:dynamodb:{session.region_name}:*:table/{table}"
    select = lambda condition: f'SELECT * FROM "{table}" {condition}'
    condition = {
        "ForAnyValue:StringEquals": {"dynamodb:LeadingKeys": ["a"]},
        "BoolIfExists": {"dynamodb:FullTableScan": "false"},
    }
    iam.put_user_policy(
        UserName=person.name, PolicyName="select",
        PolicyDocument=policy(allow("dynamodb:PartiQLSelect", arn, Condition=condition)),
    )
    settles(client.execute_statement, "OK", Statement=select("WHERE pk = 'a'"))
    for allowed in ["WHERE pk = 'a' AND sk > 3", "WHERE pk = 'a' OR pk = 'a' AND sk = 1"]:
        assert outcome(client.execute_statement, Statement=select(allowed)) == "OK"
    account = person.arn.split(":")[4]
    for statement, action in [
        (select("WHERE pk = 'b'"), "Select"),
        # Any of the keys isn't enough.
        (select("WHERE pk IN ['a', 'b']"), "Select"),
        (select("WHERE pk = 'a' OR sk = 1"), "Select"),
        (select(""), "Select"),
        (f"INSERT INTO \"{table}\" VALUE {{'pk': 'a', 'sk': 100}}", "Insert"),
        (f"UPDATE \"{table}\" SET n = 1 WHERE pk = 'a' AND sk = 1", "Update"),
        (f"DELETE FROM \"{table}\" WHERE pk = 'a' AND sk = 1", "Delete"),
        # Nothing is told of keys and conditions before the caller's rights are known.
        (f"DELETE FROM \"{table}\" WHERE pk = 'a'", "Delete"),
    ]:
        with pytest.raises(ClientError) as info:
            client.execute_statement(Statement=statement)
        code, message = error_of(info)
        assert code == "AccessDeniedException", statement
        resource = f"arn:aws:dynamodb:{session.region_name}:{account}:table/{table}"
        assert f"perform: dynamodb:PartiQL{action} on resource: {resource} " in message
    index = f"SELECT * FROM \"{table}\".\"by-colour\" WHERE pk = 'a'"
    assert outcome(client.execute_statement, Statement=index) == "AccessDeniedException"
    assert outcome(client.get_item, TableName=table, Key={"pk": {"S": "a"}, "sk": {"N": "1"}}) == "AccessDeniedException"
    # In a batch, what isn't allowed is refused alone.
    one = lambda key: {"Statement": select(f"WHERE pk = '{key}' AND sk = 1")}
    mine, yours = client.batch_execute_statement(Statements=[one("a"), one("b")])["Responses"]
    assert mine["Item"]["sk"] == {"N": "1"}
    assert (yours["Error"]["Code"], yours["TableName"], "Item" in yours) == ("AccessDenied", table, False)
    # A token of somebody else's statement opens nothing.
    token = session.client("dynamodb").execute_statement(Statement=select("WHERE pk = 'b'"), Limit=1)["NextToken"]
    assert outcome(client.execute_statement, Statement=select("WHERE pk = 'b'"), NextToken=token) == "AccessDeniedException"
    assert outcome(client.execute_statement, Statement=select("WHERE pk = 'a'"), NextToken=token) == "ValidationException"


def test_a_statement_sees_what_was_written_before(dynamodb, run, hash_table):
    key = "k-" + uuid.uuid4().hex[:12]
    run(f"INSERT INTO \"{hash_table}\" VALUE {{'pk': '{key}'}}")
    assert until(lambda: run(f"SELECT * FROM \"{hash_table}\" WHERE pk = '{key}'"), bool) == [{"pk": {"S": key}}]


def test_transactions_of_statements(dynamodb, table):
    def execute(*statements, **more):
        return dynamodb.execute_transaction(TransactStatements=[{"Statement": text} for text in statements], **more)

    def reasons(*statements):
        with pytest.raises(ClientError) as info:
            execute(*statements)
        assert error_of(info)[0] == "TransactionCanceledException"
        return [reason["Code"] for reason in info.value.response["CancellationReasons"]]

    insert = f"INSERT INTO \"{table}\" VALUE {{'pk': '%s', 'sk': 1, 'n': 1}}"
    update = f"UPDATE \"{table}\" SET n = n + 1 WHERE pk = '%s' AND sk = 1"
    select = f"SELECT n FROM \"{table}\" WHERE pk = '%s' AND sk = 1"
    token = uuid.uuid4().hex
    for _ in range(2):
        execute(insert % "t1", insert % "t2", ClientRequestToken=token)
    assert reasons(update % "t1", insert % "t2") == ["None", "DuplicateItem"]
    execute(update % "t1", f"DELETE FROM \"{table}\" WHERE pk = 't2' AND sk = 1")
    found = execute(select % "t1", select % "t2", ReturnConsumedCapacity="TOTAL")
    assert found["Responses"] == [{"Item": {"n": {"N": "2"}}}, {}]
    assert found["ConsumedCapacity"] == [{"TableName": table, "CapacityUnits": 4.0}]
    for statements in ((select % "t1", update % "t1"), (f"SELECT * FROM \"{table}\" WHERE pk = 't1'",)):
        with pytest.raises(ClientError) as info:
            execute(*statements)
        assert error_of(info)[0] == "ValidationException"
    run = f"DELETE FROM \"{table}\" WHERE pk = 't1' AND sk = 1"
    with pytest.raises(ClientError) as info:
        execute(run, ClientRequestToken="t" * 37)
    assert error_of(info)[0] == "ValidationException"
    execute(run)
