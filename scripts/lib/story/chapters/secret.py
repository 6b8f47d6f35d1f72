import psycopg

from story.checks import require, require_error, wait_for
from story.context import DATABASE, Chapter, Story
from story.output import passed


def is_accepted(story: Story, password: str) -> bool:
    try:
        story.connect(password=password).close()
    except psycopg.OperationalError as error:
        if "password authentication failed" not in str(error):
            raise
        return False
    return True


def run(story: Story) -> None:
    first = story.password()
    require(is_accepted(story, first), "The database refuses the secret's password.")
    passed(f"Ann read the secret, and logged in to the database with its {len(first)} random characters.")

    read_as_bob = story.bob.client("secretsmanager").get_secret_value
    require_error("AccessDeniedException", read_as_bob, SecretId=story.outputs["Secret"])
    passed("Bob can't read it: AccessDeniedException.")

    story.client("rds").modify_db_instance(DBInstanceIdentifier=DATABASE, RotateMasterUserPassword=True, ApplyImmediately=True)
    wait_for("a new password in the secret", lambda: story.password() != first)
    wait_for("the database to accept the new password", lambda: is_accepted(story, story.password()))
    require(not is_accepted(story, first), "The previous password still works after the rotation.")
    story.wait_for_database()
    passed("After a rotation the new password works, and the previous one doesn't.")


CHAPTER = Chapter(
    "secret",
    "The password in Secrets Manager",
    "The database's password is in no template and no source code. RDS generated it, and keeps it in Secrets Manager.",
    run,
    needs=("stack",),
)
