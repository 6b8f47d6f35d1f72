"""Reads tests/coverage.md."""

import functools
import pathlib
from dataclasses import dataclass

import botocore.session
from botocore.model import ServiceModel, StructureShape

TABLE = pathlib.Path(__file__).resolve().parents[3] / "coverage.md"
# The boto3 clients of the services whose headings have another name, or cover more than one client.
CLIENTS = {
    "dynamodb": ["dynamodb", "dynamodbstreams"],
    "elasticloadbalancing": ["elbv2"],
    "monitoring": ["cloudwatch"],
    "tagging": ["resourcegroupstaggingapi"],
}


@functools.cache
def model(client: str) -> ServiceModel:
    return botocore.session.get_session().get_service_model(client)


@dataclass(frozen=True)
class Row:
    service: str
    client: str
    operation: str
    action: str
    access_level: str
    resource_types: tuple[str, ...]
    further_actions: tuple[str, ...]
    condition_keys: tuple[str, ...]

    @property
    def input(self) -> StructureShape:
        return model(self.client).operation_model(self.operation).input_shape or StructureShape("Empty", {"type": "structure"})


def _names(cell: str) -> tuple[str, ...]:
    return tuple(name.strip("` ") for name in cell.split(",") if name.strip() not in ("", "\\*"))


def read() -> dict[str, list[Row]]:
    """Returns the rows of each service, by the name of its first client."""
    services: dict[str, list[Row]] = {}
    for section in TABLE.read_text().split("\n## ")[1:]:
        heading = section.split(":")[0]
        clients = CLIENTS.get(heading, [heading])
        # Classic load balancing has the heading of version 2.
        if heading == "elasticloadbalancing" and "ConfigureHealthCheck" in section:
            clients = ["elb"]
        # S3 Control has S3's heading, and operations with the same names.
        candidates = ["s3control"] if heading == "s3" and "AccountPublicAccessBlock" in section else clients
        header, _, *lines = ([cell.strip() for cell in line.split("|")] for line in section.splitlines() if line.startswith("|"))
        for line in lines:
            cells = dict(zip(header, line, strict=True))
            services.setdefault(clients[0], []).append(Row(
                service=clients[0],
                client=next(client for client in candidates if cells["operation"] in model(client).operation_names),
                operation=cells["operation"],
                action=cells["action"].strip("`"),
                access_level=cells["access level"],
                resource_types=_names(cells["resource"]),
                further_actions=_names(cells["further actions"]),
                condition_keys=_names(cells["condition keys"]),
            ))
    return services
