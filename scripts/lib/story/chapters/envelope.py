import base64
import os

from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from story.checks import error_code, require, require_error, wait_for
from story.context import Chapter, Story, User
from story.output import passed

FILE = "exports/sales.csv"
CONTEXT = {"file": FILE}
NONCE_BYTES = 12


def export_sales(story: Story) -> bytes:
    [(text,)] = story.query("SELECT string_agg(concat_ws(',', day, product, quantity), E'\\n') FROM sales")
    return text.encode()


def store(story: Story, key: str, plaintext: bytes) -> None:
    data_key = story.client("kms").generate_data_key(KeyId=key, KeySpec="AES_256", EncryptionContext=CONTEXT)
    nonce = os.urandom(NONCE_BYTES)
    story.client("s3").put_object(
        Bucket=story.outputs["Archive"],
        Key=FILE,
        Body=nonce + AESGCM(data_key["Plaintext"]).encrypt(nonce, plaintext, None),
        Metadata={"data-key": base64.b64encode(data_key["CiphertextBlob"]).decode()},
    )


def download(story: Story, user: User) -> tuple[bytes, bytes]:
    """Returns the encrypted data key and the encrypted file."""
    response = user.client("s3").get_object(Bucket=story.outputs["Archive"], Key=FILE)
    return base64.b64decode(response["Metadata"]["data-key"]), response["Body"].read()


def run(story: Story) -> None:
    kms, sales = story.client("kms"), export_sales(story)
    key = kms.create_key(Description="Encrypts exports")["KeyMetadata"]["Arn"]
    require_error("ValidationException", kms.encrypt, KeyId=key, Plaintext=sales[:4097])
    store(story, key, sales)
    passed(f"KMS refuses more than 4 KiB, so a data key encrypted the {len(sales) / 1e6:.1f} MB. S3 has both, encrypted.")

    encrypted_key, body = download(story, story.bob)
    request = {"CiphertextBlob": encrypted_key, "EncryptionContext": CONTEXT}
    require(sales[:100] not in body, "The object contains the plaintext.")
    require_error("AccessDeniedException", story.bob.client("kms").decrypt, **request)
    passed("Bob can download the file, but KMS doesn't decrypt its data key for him.")

    plaintext = AESGCM(kms.decrypt(**request)["Plaintext"]).decrypt(body[:NONCE_BYTES], body[NONCE_BYTES:], None)
    require(plaintext == sales, "The decrypted file differs from the export.")
    require_error("InvalidCiphertextException", kms.decrypt, CiphertextBlob=encrypted_key, EncryptionContext={"file": "other"})
    passed("Ann gets every byte back, but only with the right encryption context.")

    kms.disable_key(KeyId=key)
    wait_for("the key to be disabled", lambda: error_code(kms.decrypt, **request), lambda code: code == "DisabledException")
    passed("Once the KMS key is disabled, not even she can read the file.")


CHAPTER = Chapter(
    "envelope",
    "Envelope encryption",
    "Last year's sales go to the archive. A data key encrypts the file, and a KMS key, which never leaves KMS, encrypts the "
    "data key.",
    run,
    needs=("shop",),
)
