"""SNS's e-mail has the headers that RFC 5322 asks for."""

import email.utils
import re

from own_region import OwnRegion, wait_for
from subscribers import MailServer


def test_each_mail_has_a_date_and_its_own_message_id():
    region = OwnRegion()
    with MailServer.started() as server:
        region.settings = f'control-node: smtp = "127.0.0.1:{server.server_address[1]}"\n'
        try:
            region.up()
            sns = region.client("sns")
            topic = sns.create_topic(Name="orders")["TopicArn"]
            for recipient in "ann", "bea":
                sns.subscribe(TopicArn=topic, Protocol="email", Endpoint=f"{recipient}@mail.example")
            wait_for("both confirmations", lambda: len(server.kept) >= 2)
        finally:
            region.remove()
    for mail in server.kept:
        assert mail["Date"] and email.utils.parsedate_to_datetime(mail["Date"]).tzinfo
        assert re.fullmatch(r"<[\w.-]+@[\w.]+>", mail["Message-ID"])
    assert len({mail["Message-ID"] for mail in server.kept}) == 2
