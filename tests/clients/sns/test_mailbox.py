"""Without a mail server, e-mail of topics goes to the account's mailbox, which a command and the console show."""

import html
import json
import re
import subprocess
import urllib.request

import pytest
from console_pages import Visitor
from derived.account import Account
from ec2_lab import poll
from identities import allow, name
from own_region import BREAKWATER

pytestmark = pytest.mark.uses("console")

MAILBOX_MESSAGES_MAX = 100


@pytest.fixture(scope="module")
def own(sts):
    account = Account(sts.meta.endpoint_url)
    yield account
    account.delete()


def mail(*words):
    return subprocess.run([BREAKWATER, "mail", *words], check=True, capture_output=True, text=True).stdout


def messages(account, *words):
    return json.loads(mail("--account", account.id, "--json", "--last", str(MAILBOX_MESSAGES_MAX), *words))


def subscribe(account, address, protocol="email"):
    """Returns a new topic, and the message that requests the confirmation."""
    sns = account.client("sns")
    topic = sns.create_topic(Name=name("alerts"), Attributes={"DisplayName": "Shop"})["TopicArn"]
    sns.subscribe(TopicArn=topic, Protocol=protocol, Endpoint=address)
    return topic, poll("the confirmation", lambda: messages(account, "--to", address))[0]


def visit(url):
    with urllib.request.urlopen(url, timeout=60) as response:
        assert response.status == 200


@pytest.mark.smoke("breakwater mail")
def test_the_link_confirms_the_subscription_and_the_command_prints_what_is_published(own):
    sns = own.client("sns")
    topic, request = subscribe(own, "ann@mail.example")
    assert request["ConfirmationUrl"] in request["Text"]
    sns.publish(TopicArn=topic, Message="too early")
    visit(request["ConfirmationUrl"])
    sns.publish(TopicArn=topic, Subject="Disk", Message="The disk is \x1b[2Jfull.")

    [notification] = poll("the message", lambda: messages(own, "--to", "Ann@mail.example")[1:])
    assert "ConfirmationUrl" not in notification
    printed = mail("--account", own.id, "--last", "1")
    assert "From: Shop\nTo: ann@mail.example\nSubject: Disk\n\nThe disk is \ufffd[2Jfull.\n" in printed
    assert topic not in mail("--last", str(MAILBOX_MESSAGES_MAX))
    visit(notification["Text"].split()[-1])
    assert sns.list_subscriptions_by_topic(TopicArn=topic)["Subscriptions"] == []


def test_the_console_shows_mail_as_text_to_those_who_may_list_it(own):
    topic, _ = subscribe(own, "bob@mail.example", "email-json")
    visitor = Visitor(own, allow(["breakwater:ListMail", "iam:ListAccountAliases"], "*"))
    visit(html.unescape(re.search(r'<a href="([^"]*)">Confirm subscription', visitor.open("mail").markup)[1]))
    own.client("sns").publish(TopicArn=topic, Subject="<i>Sale</i>", Message="<b>bold</b>")
    page = poll("the message", lambda: "Sale" in (markup := visitor.open("mail").markup) and markup)
    assert "&lt;b&gt;bold" in page and "<b>" not in page and "<i>" not in page

    denied = Visitor(own, allow(["sns:*", "iam:ListAccountAliases"], "*")).open("mail")
    assert "breakwater:ListMail" in denied.errors[0] and "Sale" not in denied.text


def test_the_mailbox_retains_only_the_latest_messages_and_shortens_long_ones(own):
    sns = own.client("sns")
    topic, request = subscribe(own, "eve@mail.example")
    visit(request["ConfirmationUrl"])
    for batch in range(MAILBOX_MESSAGES_MAX // 10):
        entries = [{"Id": str(number), "Subject": f"{batch}.{number}", "Message": "a"} for number in range(10)]
        sns.publish_batch(TopicArn=topic, PublishBatchRequestEntries=entries)
    poll("all messages", lambda: len({one["Subject"] for one in messages(own) if one["Text"].startswith("a\n")}) == 100)
    sns.publish(TopicArn=topic, Message="é" * 100_000)
    poll("the long message", lambda: messages(own)[-1]["Truncated"])
    assert messages(own)[-1]["Text"] == "é" * (32 << 10)

    visitor, address, counts = Visitor(own, allow("*", "*")), "mail", []
    while address:
        page = visitor.open(address)
        counts.append(len(page.elements("pre")))
        address = page.links.get("Older mail")
    assert counts == [20] * 5
