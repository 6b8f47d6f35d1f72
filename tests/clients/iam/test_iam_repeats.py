"""Which IAM requests can be repeated: updates succeed again, but creations and most deletions fail, as at AWS."""

from calls import outcome
from identities import allow, name, policy

READ_ONLY = "arn:aws:iam::aws:policy/ReadOnlyAccess"


def twice(call, **request):
    return outcome(call, **request), outcome(call, **request)


def test_operations_that_aws_documents_as_idempotent_succeed_again(iam):
    create = {"Url": f"https://127.0.0.1:1/{name('provider')}", "ThumbprintList": ["a" * 40]}
    provider = {"OpenIDConnectProviderArn": iam.create_open_id_connect_provider(**create)["OpenIDConnectProviderArn"]}
    assert outcome(iam.create_open_id_connect_provider, **create) == "EntityAlreadyExists"
    assert twice(iam.add_client_id_to_open_id_connect_provider, **provider, ClientID="app") == ("OK", "OK")
    assert iam.get_open_id_connect_provider(**provider)["ClientIDList"] == ["app"]
    assert twice(iam.remove_client_id_from_open_id_connect_provider, **provider, ClientID="app") == ("OK", "OK")
    assert twice(iam.delete_open_id_connect_provider, **provider) == ("OK", "OK")


def test_updates_succeed_again_but_creations_and_deletions_do_not(iam):
    user, group = {"UserName": name("user")}, {"GroupName": name("group")}
    assert twice(iam.create_user, **user) == twice(iam.create_group, **group) == ("OK", "EntityAlreadyExists")
    assert twice(iam.add_user_to_group, **user, **group) == ("OK", "OK")
    assert twice(iam.attach_user_policy, **user, PolicyArn=READ_ONLY) == ("OK", "OK")
    assert twice(iam.put_user_policy, **user, PolicyName="p", PolicyDocument=policy(allow("s3:*", "*"))) == ("OK", "OK")
    assert twice(iam.tag_user, **user, Tags=[{"Key": "a", "Value": "1"}]) == ("OK", "OK")
    assert twice(iam.untag_user, **user, TagKeys=["a"]) == ("OK", "OK")
    assert len(iam.get_group(**group)["Users"]) == len(iam.list_attached_user_policies(**user)["AttachedPolicies"]) == 1
    iam.remove_user_from_group(**user, **group)
    assert twice(iam.detach_user_policy, **user, PolicyArn=READ_ONLY) == ("OK", "NoSuchEntity")
    assert twice(iam.delete_user_policy, **user, PolicyName="p") == ("OK", "NoSuchEntity")
    assert twice(iam.delete_user, **user) == twice(iam.delete_group, **group) == ("OK", "NoSuchEntity")
