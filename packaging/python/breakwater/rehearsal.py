"""Rehearsal mode, in which the region fails as AWS does (docs/guides/rehearsal.md)."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from breakwater.client import Client


@dataclass(frozen=True)
class Delay:
    """The latest delay that a behaviour has drawn for a resource."""

    behaviour: str
    resource: str
    start_time: float
    seconds: float

    @property
    def end_time(self) -> float:
        return self.start_time + self.seconds


class Rehearsal:
    """The mode is on once this exists. Its end restores the previous setting."""

    def __init__(self, client: Client, account: str, behaviours: Sequence[str], scale: float | None, seed: int | None) -> None:
        __tracebackhide__ = True
        self._client = client
        self._account = account
        self._previous: dict[str, Any] | None = client.call("GetRehearsal", Account=account).get("Rehearsal")
        self._has_ended = False
        response = client.call("EnableRehearsal", Account=account, Behaviours=list(behaviours) or None, Scale=scale, Seed=seed)
        self.behaviours: list[str] = response["Rehearsal"]["Behaviours"]
        self.scale: float = response["Rehearsal"]["Scale"]
        self.seed: int = response["Rehearsal"]["Seed"]

    def __repr__(self) -> str:
        return f"Rehearsal(scale={self.scale}, seed={self.seed})"

    def __enter__(self) -> Rehearsal:
        return self

    def __exit__(self, *_: object) -> None:
        __tracebackhide__ = True
        self.end()

    def delays(self, behaviour: str | None = None) -> list[Delay]:
        """The latest delay of each resource, oldest first."""
        drawn = self._client.call("GetRehearsal", Account=self._account)["Delays"]
        delays = [Delay(one["Behaviour"], one["Resource"], one["StartTime"], one["Seconds"]) for one in drawn]
        return [delay for delay in delays if behaviour in (None, delay.behaviour)]

    def end(self) -> None:
        __tracebackhide__ = True
        if self._has_ended:
            return
        previous, call = self._previous, self._client.call
        if previous and previous["Account"] == self._account:
            if added := sorted(set(self.behaviours) - set(previous["Behaviours"])):
                call("DisableRehearsal", Account=self._account, Behaviours=added)
            # Setting the seed would end the delays that are running.
            seed = previous["Seed"] if previous["Seed"] != self.seed else None
            call("EnableRehearsal", Account=self._account, Behaviours=previous["Behaviours"], Scale=previous["Scale"], Seed=seed)
        else:
            call("DisableRehearsal", Account=self._account, Inherit=bool(previous))
        self._has_ended = True
