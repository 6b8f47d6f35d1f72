from identities import Device, allow, trust

from derived.account import Account, User
from derived.fixtures import RESOURCE_TAG, TAG_KEY, TAGS, Fixtures, Members, Resource


def create(account: Account) -> Fixtures:
    role = account.create_role(trust(account.root, Action="sts:*"), Tags=TAGS)
    account.create_user(allow("*", "*")).wait_until_allowed()

    def with_mfa(caller: User) -> Members:
        device = Device(account.client("iam"))
        device.enable(caller)
        return {"SerialNumber": device.serial, "TokenCode": device.code(0)}

    return Fixtures(
        [Resource("role", role, {"RoleArn": role}, tag_keys=(RESOURCE_TAG, "iam:ResourceTag/${TagKey}"))],
        key_members={
            "aws:MultiFactorAuthAge": with_mfa,
            "aws:MultiFactorAuthPresent": with_mfa,
            "sts:TransitiveTagKeys": {"Tags": TAGS, "TransitiveTagKeys": [TAG_KEY]},
        },
    )
