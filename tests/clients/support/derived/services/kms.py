from identities import allow, policy

from derived.account import Account
from derived.fixtures import TAG_KEY, TAG_VALUE, Fixtures, Members, Resource

ALIAS = "alias/tagged"
CONTEXT = {TAG_KEY: "test"}


def create(account: Account) -> Fixtures:
    kms = account.client("kms")
    key = kms.create_key(Tags=[{"TagKey": TAG_KEY, "TagValue": TAG_VALUE}])["KeyMetadata"]
    untagged = kms.create_key()["KeyMetadata"]["KeyId"]
    arn, key_id = key["Arn"], key["KeyId"]
    kms.create_alias(AliasName=ALIAS, TargetKeyId=key_id)
    grant = kms.create_grant(KeyId=key_id, GranteePrincipal=account.root, Operations=["Encrypt"])["GrantId"]
    ciphertext, other_ciphertext = (kms.encrypt(KeyId=one, Plaintext=b"a")["CiphertextBlob"] for one in (key_id, untagged))
    with_context: Members = dict.fromkeys(
        ("EncryptionContext", "SourceEncryptionContext", "DestinationEncryptionContext"), CONTEXT)
    with_context["Constraints"] = {"EncryptionContextEquals": CONTEXT}
    return Fixtures(
        [
            Resource("key", arn, {"KeyId": arn, "TargetKeyId": key_id}, names_in={
                # Only the ciphertext names the key.
                "Decrypt": {"CiphertextBlob": ciphertext},
                "ReEncrypt": {"CiphertextBlob": ciphertext, "DestinationKeyId": untagged},
                "DeleteAlias": {"AliasName": ALIAS},
                "UpdateAlias": {"AliasName": ALIAS, "TargetKeyId": untagged},
            }, denied_as={"CreateAlias": account.arn("kms", "alias/new"), "DeleteAlias": account.arn("kms", ALIAS)}),
            Resource("key", arn, {"KeyId": ALIAS}, only=("DescribeKey", "Encrypt", "GenerateDataKey", "ReEncrypt"), names_in={
                "ReEncrypt": {"CiphertextBlob": other_ciphertext, "DestinationKeyId": ALIAS}}),
        ],
        values={
            "AliasName": "alias/new", "GranteePrincipal": account.root, "RetiringPrincipal": account.root, "GrantId": grant,
            "KeySpec": "SYMMETRIC_DEFAULT", "CustomerMasterKeySpec": "SYMMETRIC_DEFAULT", "KeyUsage": "ENCRYPT_DECRYPT",
            "MultiRegion": False, "Policy": policy(allow("kms:*", "*", Principal={"AWS": account.root}))},
        overrides={"RetireGrant": {"GrantId": grant}},
        key_members={
            "kms:EncryptionContext:${EncryptionContextKey}": with_context,
            "kms:EncryptionContextKeys": with_context,
            "kms:GrantConstraintType": with_context,
            # GenerateDataKey has a member of this name, but the key is that of the KMS key.
            ("GenerateDataKey", "kms:KeySpec"): {},
            ("GenerateDataKeyWithoutPlaintext", "kms:KeySpec"): {},
            "kms:RequestAlias": {"KeyId": ALIAS, "SourceKeyId": ALIAS},
            "kms:ScheduleKeyDeletionPendingWindowInDays": {"PendingWindowInDays": 7},
        },
        denied_as_further_action=("ReEncrypt",),
    )
