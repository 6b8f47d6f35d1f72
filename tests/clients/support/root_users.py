"""The root user of a temporary account, and console sessions without a browser."""

import html
import http.cookiejar
import json
import os
import pathlib
import re
import subprocess
import urllib.error
import urllib.parse
import urllib.request
from typing import Any

from derived.account import Account
from own_region import BREAKWATER

ROOT_NAME = "AWS ROOT USER"


def reset_root(account_id: str, *flags: str) -> subprocess.CompletedProcess[str]:
    command = [BREAKWATER, "account", "reset-root", account_id, *flags]
    return subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)


def password_file(account_id: str) -> pathlib.Path:
    region = pathlib.Path(os.environ["BREAKWATER_ROOT"]) / os.environ.get("BREAKWATER_NAME", "breakwater")
    return region / "operator" / f"root-password-{account_id}"


def new_password(account_id: str) -> str:
    result = reset_root(account_id, "--password")
    assert result.returncode == 0, result.stderr
    password = password_file(account_id).read_text().strip()
    assert password not in result.stdout
    return password


def events(account: Account, event_name: str) -> list[dict[str, Any]]:
    """Returns CloudTrail's records, oldest first."""
    attribute = {"AttributeKey": "EventName", "AttributeValue": event_name}
    found = account.client("cloudtrail").lookup_events(LookupAttributes=[attribute])["Events"]
    return [json.loads(event["CloudTrailEvent"]) for event in reversed(found)]


class ConsoleSession:
    def __init__(self, endpoint: str) -> None:
        self._console = f"{endpoint}/_console/"
        self._opener = urllib.request.build_opener(urllib.request.HTTPCookieProcessor(http.cookiejar.CookieJar()))
        self.page, self.html = "", ""

    def open(self, page: str, form: dict[str, str] | None = None) -> str:
        """Follows redirects, and returns the name of the final page."""
        body = None if form is None else urllib.parse.urlencode(form).encode()
        try:
            response = self._opener.open(self._console + page, body, timeout=20)
        except urllib.error.HTTPError as error:
            response = error
        with response:
            self.page, self.html = response.url.removeprefix(self._console).split("?")[0], response.read().decode()
        return self.page

    def post(self, page: str, **fields: str) -> str:
        """Posts a form with the current page's hidden fields."""
        hidden = re.findall(r'type="hidden" name="(\w+)" value="([^"]*)"', self.html)
        return self.open(page, {field: html.unescape(value) for field, value in hidden} | fields)

    def text(self, element_id: str) -> str:
        match = re.search(f'id="{element_id}">([^<]*)', self.html)
        assert match, self.html
        return html.unescape(match[1])

    def sign_in(self, account_id: str, password: str) -> str:
        self.open("sign-in")
        return self.post("sign-in", account=account_id, password=password, **{"as": "root"})

    def is_signed_in(self) -> bool:
        return self.open("credentials") == "credentials"
