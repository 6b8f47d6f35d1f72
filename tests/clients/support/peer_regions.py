"""Two regions that can become peers."""

from collections.abc import Iterator
from typing import Any

from identities import ONCE
from own_region import FRONT, OwnRegion
from sessions import new_session


class NamedRegion(OwnRegion):
    """A region with an AWS Region name of its own, which may share the folder of another."""

    def __init__(self, aws_name: str, beside: OwnRegion | None = None) -> None:
        super().__init__()
        self.aws_name, self.root = aws_name, beside.root if beside else self.root

    def client(self, service: str, account: Any = None) -> Any:
        text = (self.root / self.name / "operator" / (f"credentials-{account}" if account else "credentials")).read_text()
        keys = dict(line.split(" = ") for line in text.splitlines() if " = " in line)
        endpoint = f"http://127.0.0.1:{FRONT + self.offset}"
        return new_session(**keys, region_name=self.aws_name).client(service, endpoint_url=endpoint, config=ONCE)

    def new_key(self) -> str:
        return self.client("kms").create_key()["KeyMetadata"]["Arn"]


def started(region: NamedRegion) -> Iterator[NamedRegion]:
    try:
        region.up("--region", region.aws_name)
        yield region
    finally:
        region.remove()
