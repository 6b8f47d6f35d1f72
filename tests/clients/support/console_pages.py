"""Reads the console's pages over HTTP, without a browser."""

import html
import json
import re
from dataclasses import dataclass
from typing import Any
from urllib.parse import urlencode

from derived.account import Account, Statement
from root_users import ConsoleSession

PASSWORD = "Correct-horse-1"


def text_of(markup: str) -> str:
    return " ".join(html.unescape(re.sub(r"<[^>]*>", " ", markup)).split())


@dataclass
class Fragment:
    """A part of a page."""

    markup: str

    @property
    def text(self) -> str:
        return text_of(self.markup)

    @property
    def links(self) -> dict[str, str]:
        """The addresses by the links' texts."""
        return {text: address for address, text in self.all_links()}

    @property
    def errors(self) -> list[str]:
        return [text_of(error) for error in re.findall(r'role="alert">(.*?)</p>', self.markup, re.DOTALL)]

    def all_links(self) -> list[tuple[str, str]]:
        found = re.findall(r'<a href="/_console/([^"]*)"[^>]*>(.*?)</a>', self.markup, re.DOTALL)
        return [(html.unescape(address), text_of(text)) for address, text in found]

    def elements(self, tag: str) -> list["Fragment"]:
        return [Fragment(inner) for inner in re.findall(rf"<{tag}(?: [^>]*)?>(.*?)</{tag}>", self.markup, re.DOTALL)]

    def card(self, heading: str) -> "Fragment":
        [card] = [card for card in self.elements("section") if f"<h2>{heading}</h2>" in card.markup]
        return card

    def field(self, name: str) -> str | None:
        """Returns the text of the first entry of this name in a list of definitions."""
        match = re.search(rf"<dt[^>]*>{name}</dt><dd[^>]*>(.*?)</dd>", self.markup, re.DOTALL)
        return text_of(match[1]) if match else None

    def rows(self) -> list[dict[str, "Fragment"]]:
        """Returns the cells of the only table by their headings. The last one may have none, and is named `Details`."""
        headings = [*(heading.text for heading in self.elements("th")), "Details"]
        rows = [row for body in self.elements("tbody") for row in body.elements("tr")]
        return [dict(zip(headings, row.elements("td"), strict=False)) for row in rows]


class Visitor:
    """A new user of an account, who is signed in."""

    def __init__(self, account: Account, *statements: Statement) -> None:
        iam, user = account.client("iam"), account.create_user(*statements)
        iam.create_login_profile(UserName=user.name, Password=PASSWORD)
        user.wait_until_allowed()
        self._session = ConsoleSession(iam.meta.endpoint_url)
        self._session.open("sign-in")
        assert self._session.post("sign-in", account=account.id, user=user.name, password=PASSWORD) == ""

    def open(self, address: str, **fields: str) -> Fragment:
        self._session.open(f"{address}?{urlencode(fields)}" if fields else address)
        return Fragment(self._session.html).elements("main")[0]

    def map_data(self) -> Any:
        """Returns what the live map's script polls."""
        self._session.open("map/data")
        return json.loads(self._session.html)

    def pages(self, address: str) -> list[list[dict[str, Fragment]]]:
        """Returns the rows of each page of a list."""
        page = self.open(address)
        assert not page.errors, (address, page.errors)
        following = page.links.get("Next page")
        return [page.rows(), *(self.pages(following) if following else [])]

    def rows(self, address: str) -> list[dict[str, Fragment]]:
        return [row for page in self.pages(address) for row in page]

    def details(self, row: dict[str, Fragment]) -> Fragment:
        [(address, _)] = row.get("Details", row["Name"]).all_links()
        return self.open(address)
