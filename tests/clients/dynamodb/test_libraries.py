"""PynamoDB, unmodified: a model with indexes, transactions and a condition."""

import os
import uuid

import pytest
from calls import until
from pynamodb.attributes import NumberAttribute, UnicodeAttribute
from pynamodb.connection import Connection
from pynamodb.exceptions import TransactWriteError
from pynamodb.indexes import AllProjection, GlobalSecondaryIndex, KeysOnlyProjection
from pynamodb.models import Model
from pynamodb.transactions import TransactGet, TransactWrite


class ByCity(GlobalSecondaryIndex):
    class Meta:
        index_name = "by-city"
        projection = AllProjection()

    city = UnicodeAttribute(hash_key=True)
    age = NumberAttribute(range_key=True)


class ByAge(GlobalSecondaryIndex):
    class Meta:
        index_name = "by-age"
        projection = KeysOnlyProjection()

    age = NumberAttribute(hash_key=True)


@pytest.fixture(scope="module")
def person(dynamodb):
    credentials = dynamodb._request_signer._credentials.get_frozen_credentials()

    class Person(Model):
        class Meta:
            table_name = "people-" + uuid.uuid4().hex[:8]
            host = dynamodb.meta.endpoint_url
            region = os.environ.get("AWS_DEFAULT_REGION", dynamodb.meta.region_name)
            billing_mode = "PAY_PER_REQUEST"
            aws_access_key_id = credentials.access_key
            aws_secret_access_key = credentials.secret_key

        name = UnicodeAttribute(hash_key=True)
        city = UnicodeAttribute()
        age = NumberAttribute()
        by_city = ByCity()
        by_age = ByAge()

    Person.create_table(wait=True)
    yield Person
    Person.delete_table()


def test_a_model_is_found_by_its_indexes(person):
    with person.batch_write() as batch:
        for n in range(30):
            batch.save(person(f"p{n}", city=f"c{n % 3}", age=20 + n))
    until(lambda: (person.by_city.count("c2"), len(list(person.by_age.scan()))), lambda counts: counts == (10, 30))
    older = person.by_city.query("c1", person.age > 30, scan_index_forward=False, limit=4)
    assert [one.age for one in older] == [48, 45, 42, 39]
    assert [one.name for one in person.by_age.query(25)] == ["p5"]


def test_transactions(person):
    connection = Connection(
        region=person.Meta.region, host=person.Meta.host, aws_access_key_id=person.Meta.aws_access_key_id,
        aws_secret_access_key=person.Meta.aws_secret_access_key)
    ann, bea = person("ann", city="x", age=40), person("bea", city="x", age=50)
    with TransactWrite(connection=connection) as transaction:
        transaction.save(ann)
        transaction.save(bea)
    with pytest.raises(TransactWriteError) as info, TransactWrite(connection=connection) as transaction:
        transaction.update(ann, actions=[person.age.add(1)])
        transaction.condition_check(person, "bea", condition=person.age < 10)
    # The library sends checks first.
    assert [reason and reason.code for reason in info.value.cancellation_reasons] == ["ConditionalCheckFailed", None]
    with TransactGet(connection=connection) as transaction:
        found = [transaction.get(person, name) for name in ("ann", "bea")]
    assert [one.get().age for one in found] == [40, 50]
