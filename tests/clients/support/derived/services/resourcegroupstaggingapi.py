from derived.account import Account
from derived.fixtures import Fixtures


def create(account: Account) -> Fixtures:
    return Fixtures(values={"ResourceARNList": [account.arn("sns", "absent")]})
