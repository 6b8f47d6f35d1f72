from identities import allow, policy

from derived.account import Account
from derived.fixtures import RESOURCE_TAG, TAGS, Fixtures, Resource


def create(account: Account) -> Fixtures:
    secret = account.client("secretsmanager").create_secret(Name="tagged", SecretString="a", Type="Example", Tags=TAGS)
    key = account.client("kms").create_key()["KeyMetadata"]["Arn"]
    arn = secret["ARN"]
    function = account.arn("lambda", "function:breakwater-postgres")
    account.client("secretsmanager").rotate_secret(SecretId=arn, RotationLambdaARN=function, RotateImmediately=False)
    return Fixtures(
        [
            Resource("secret", arn, {"SecretId": name, "Name": "tagged"}, {"BatchGetSecretValue": {"SecretIdList": [name]}},
                     tag_keys=(RESOURCE_TAG, "secretsmanager:ResourceTag/${TagKey}"),
                     denied_as={"CreateSecret": account.arn("secretsmanager", "secret:tagged-??????")})
            for name in ("tagged", arn)],
        values={
            "ResourcePolicy": policy(allow("secretsmanager:GetSecretValue", "*", Principal={"AWS": account.root})),
            "KmsKeyId": key, "VersionId": secret["VersionId"], "RecoveryWindowInDays": 7},
        key_members={"secretsmanager:KmsKeyArn": {"KmsKeyId": key}},
        denied_as_further_action=("BatchGetSecretValue",),
    )
