"""A shop in one table with three indexes, on boto3's resource layer."""

import uuid
from decimal import Decimal

import pytest
from boto3.dynamodb.conditions import Attr, Key
from calls import until


class Shop:
    """Customers, products and orders. gs1 finds orders by their state, gs2 what holds a product, gs3 a customer by email."""

    def __init__(self, dynamodb):
        def index(name, projection="ALL"):
            keys = [{"AttributeName": f"{name}pk", "KeyType": "HASH"}, {"AttributeName": f"{name}sk", "KeyType": "RANGE"}]
            return {"IndexName": name, "KeySchema": keys, "Projection": {"ProjectionType": projection}}

        names = ["pk", "sk", *(f"gs{n}{part}" for n in (1, 2, 3) for part in ("pk", "sk"))]
        self.client = dynamodb.meta.client
        self.table = dynamodb.create_table(
            TableName="shop-" + uuid.uuid4().hex[:8],
            BillingMode="PAY_PER_REQUEST",
            KeySchema=[{"AttributeName": "pk", "KeyType": "HASH"}, {"AttributeName": "sk", "KeyType": "RANGE"}],
            AttributeDefinitions=[{"AttributeName": name, "AttributeType": "S"} for name in names],
            GlobalSecondaryIndexes=[index("gs1"), index("gs2", "KEYS_ONLY"), index("gs3")],
        )
        self.table.wait_until_exists(WaiterConfig={"Delay": 0.1, "MaxAttempts": 600})

    def register(self, customer, email):
        """An email belongs to one customer: a second item takes care of it."""
        name = self.table.name
        person = {"pk": f"customer#{customer}", "sk": "profile", "gs3pk": email, "gs3sk": "customer", "email": email}
        is_new = {"TableName": name, "ConditionExpression": "attribute_not_exists(pk)"}
        self.client.transact_write_items(TransactItems=[
            {"Put": {**is_new, "Item": person}}, {"Put": {**is_new, "Item": {"pk": f"email#{email}", "sk": "email"}}}])

    def stock(self, product, count, price):
        self.table.put_item(Item={"pk": f"product#{product}", "sk": "product", "stock": count, "price": Decimal(price)})

    def order(self, number, customer, lines):
        """Takes everything from stock, or nothing."""
        name, key = self.table.name, f"customer#{customer}"
        writes = [{"Put": {"TableName": name, "Item": {
            "pk": key, "sk": f"order#{number}", "gs1pk": "open", "gs1sk": number, "lines": len(lines)}}}]
        for product, count in lines.items():
            writes.append({"Put": {"TableName": name, "Item": {
                "pk": key, "sk": f"order#{number}#{product}", "gs2pk": product, "gs2sk": number, "count": count}}})
            writes.append({"Update": {
                "TableName": name, "Key": {"pk": f"product#{product}", "sk": "product"},
                "UpdateExpression": "SET stock = stock - :n", "ConditionExpression": "stock >= :n",
                "ExpressionAttributeValues": {":n": count}}})
        self.client.transact_write_items(TransactItems=writes)

    def ship(self, number, customer):
        self.table.update_item(
            Key={"pk": f"customer#{customer}", "sk": f"order#{number}"}, UpdateExpression="SET gs1pk = :shipped",
            ConditionExpression=Attr("gs1pk").eq("open"), ExpressionAttributeValues={":shipped": "shipped"})

    def orders(self, state):
        found = self.table.query(IndexName="gs1", KeyConditionExpression=Key("gs1pk").eq(state))
        return [item["gs1sk"] for item in found["Items"]]


@pytest.fixture(scope="module")
def shop(resource):
    shop = Shop(resource)
    yield shop
    shop.table.delete()


def test_a_day_in_the_shop(shop):
    shop.register("ann", "ann@example.com")
    with pytest.raises(shop.client.exceptions.TransactionCanceledException) as info:
        shop.register("bea", "ann@example.com")
    assert [reason["Code"] for reason in info.value.response["CancellationReasons"]] == ["None", "ConditionalCheckFailed"]
    shop.stock("tea", 10, "3.20")
    shop.stock("pot", 1, "24.00")
    shop.order("001", "ann", {"tea": 4, "pot": 1})
    with pytest.raises(shop.client.exceptions.TransactionCanceledException):
        shop.order("002", "ann", {"tea": 2, "pot": 1})
    shop.order("003", "ann", {"tea": 6})
    assert until(lambda: shop.orders("open"), lambda found: len(found) == 2, 5) == ["001", "003"]
    shop.ship("001", "ann")
    assert until(lambda: shop.orders("shipped"), lambda found: found, 5) == ["001"]
    assert until(lambda: shop.orders("open"), lambda found: len(found) == 1, 5) == ["003"]
    of_tea = {"IndexName": "gs2", "KeyConditionExpression": Key("gs2pk").eq("tea"), "ScanIndexForward": False}
    tea = until(lambda: shop.table.query(**of_tea)["Items"], lambda found: len(found) == 2)
    assert [item["gs2sk"] for item in tea] == ["003", "001"] and "count" not in tea[0]
    by_email = {"IndexName": "gs3", "KeyConditionExpression": Key("gs3pk").eq("ann@example.com")}
    [ann] = until(lambda: shop.table.query(**by_email)["Items"], lambda found: found)
    assert ann["pk"] == "customer#ann"
    history = shop.table.query(KeyConditionExpression=Key("pk").eq(ann["pk"]) & Key("sk").begins_with("order#"))["Items"]
    assert [item["sk"] for item in history] == ["order#001", "order#001#pot", "order#001#tea", "order#003", "order#003#tea"]
    stock = shop.table.get_item(Key={"pk": "product#tea", "sk": "product"}, ConsistentRead=True)["Item"]
    assert stock["stock"] == 0 and stock["price"] == Decimal("3.2")
