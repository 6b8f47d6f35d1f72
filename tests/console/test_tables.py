"""Tables in the console: their items, found by key and by any index, the indexes' state, and partitions."""

import pytest
from calls import chaos, make_table
from conftest import ONCE

pytestmark = pytest.mark.uses("dynamodb")


@pytest.fixture
def table(session):
    dynamodb = session.client("dynamodb", config=ONCE)

    def index(name, hash_key, range_key):
        schema = [{"AttributeName": hash_key, "KeyType": "HASH"}, {"AttributeName": range_key, "KeyType": "RANGE"}]
        return {"IndexName": name, "KeySchema": schema, "Projection": {"ProjectionType": "ALL"}}

    name = make_table(
        dynamodb, range_type="N", attributes=[{"AttributeName": "colour", "AttributeType": "S"}],
        GlobalSecondaryIndexes=[index("by-colour", "colour", "sk")], LocalSecondaryIndexes=[index("local", "pk", "colour")])
    for n in range(30):
        item = {"pk": {"S": f"p{n % 2}"}, "sk": {"N": str(n)}, "colour": {"S": "<b>red" if n % 3 else "blue"}}
        dynamodb.put_item(TableName=name, Item={**item, "tags": {"SS": ["x"]}})
    yield name
    dynamodb.delete_table(TableName=name)


@pytest.mark.smoke
def test_items_are_found_by_key_and_by_any_index(at, person, account, table):
    at.sign_in(account, person, page="tables")
    assert at.title == "Tables"
    at.follow(table)
    assert at.title == table
    rows = at.rows("#indexes")
    assert [(row[0], row[1], row[2], row[4]) for row in rows] == [
        ("by-colour", "global", "colour, sk", "ACTIVE"), ("local", "local", "pk, colour", "ACTIVE")]
    items = "[aria-label=Items]"
    assert len(at.rows(items)) == 25
    at.follow("More items")
    assert len(at.rows(items)) == 5
    at.fill(pk="p1", Compare="≥", sk="25")
    at.press("Look up")
    found = (("25", "<b>red"), ("27", "blue"), ("29", "<b>red"))
    assert at.rows(items) == [["p1", n, f'colour: {colour}\ntags: {{"SS":["x"]}}'] for n, colour in found]
    at.follow("by-colour")
    at.fill(colour="blue", Compare="<", sk="7")
    at.press("Look up")
    assert [row[:3] for row in at.rows(items)] == [["blue", "0", "p0"], ["blue", "3", "p1"], ["blue", "6", "p0"]]
    at.fill(colour="")
    at.press("Look up")
    assert "whole partition key" in at.notice
    at.follow("local")
    at.fill(pk="p0", Compare="begins with", colour="<b>")
    at.press("Look up")
    assert {(row[0], row[1]) for row in at.rows(items)} == {("p0", "<b>red")}
    at.open("table?name=no-such-table")
    assert "ResourceNotFoundException" in at.notice


@pytest.mark.slow
def test_partitions_of_the_table_and_its_indexes_are_listed(at, person, account, table):
    chaos("split", table)
    at.sign_in(account, person, page=f"table?name={table}")
    rows = at.rows("[aria-label='Partitions of the table']")
    assert [row[:2] for row in rows] == [["0", "00000000–7fffffff"], ["1", "80000000–ffffffff"]]
    for *_, replicas, leader, in_progress in rows:
        assert len(replicas.split(", ")) == 3 and leader in replicas.split(", ") and in_progress == "–"
    assert [row[:2] for row in at.rows("[aria-label='Partitions of index by-colour']")] == [["0", "00000000–ffffffff"]]


@pytest.mark.slow
def test_who_may_not_read_is_told(at, iam, person, account, table):
    denied = '{"Version": "2012-10-17", "Statement": [{"Effect": "Deny", "Action": "dynamodb:Scan", "Resource": "*"}]}'
    iam.put_user_policy(UserName=person, PolicyName="deny", PolicyDocument=denied)
    try:
        at.sign_in(account, person, page=f"table?name={table}")
        assert "AccessDeniedException" in at.notice and not at.driver.find_elements("css selector", "[aria-label=Items]")
        assert at.rows("#indexes"), "the rest is shown all the same"
    finally:
        iam.delete_user_policy(UserName=person, PolicyName="deny")
