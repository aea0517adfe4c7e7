"""Clients of a real intent database, and topologies to store in it."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator
from dataclasses import replace
from threading import Event
from typing import Any

import pytest

from tests.support.database.intent_server import IntentServer
from tests.support.samples.rich_topology import RICH
from vswitchctl.intent.database import IntentDatabase
from vswitchctl.intent.write_command import EntityWrite
from vswitchctl.model.document.acl import Rule
from vswitchctl.model.state.intent import PolicyChange, Stored
from vswitchctl.model.topology import Topology
from vswitchctl.topology.change_set import (
    policy_change_set,
)

SECONDS = 60
"""Until a wait for an event counts as failed; nothing here takes this long."""


class Client(IntentDatabase):
    """A client that can wait for what others write: it reaches each replica when it does."""

    def __init__(self, remote: str, on_change: Callable[[], None] | None = None, **keys: Any) -> None:
        self._news = Event()
        self._pass_on = on_change
        super().__init__(remote, on_change=self._changed, **keys)

    def _changed(self) -> None:
        self._news.set()
        if self._pass_on is not None:
            self._pass_on()

    def write_policy(
        self, topology: str, change: PolicyChange, check: Callable[[Stored], None], **options: Any
    ) -> Stored:
        """Write one ACL or group. `check` receives the topology with the change."""
        request = replace(
            policy_write(topology, change),
            check=lambda stored, changes: check(replace(stored, topology=changes.applied(stored.topology))),
        )
        return self.write_entities(request, **options)

    def wait_for(self, name: str, generation: int = 1, line: tuple[str, str] | None = None) -> Stored:
        """line: an entity and the source that it is to have by then."""
        while True:
            self._news.clear()
            stored = self.read().get(name)
            there = line is None or (stored is not None and stored.sources.get(line[0]) == line[1])
            if stored is not None and stored.generation >= generation and there:
                return stored
            assert self._news.wait(SECONDS), f"generation {generation} of '{name}' never came"


def policy_write(topology: str, change: PolicyChange) -> EntityWrite:
    """Return the request that writes one ACL or group without validation."""
    return EntityWrite(
        topology, lambda stored: policy_change_set(stored.topology, change), reads_members=False
    )


Open = Callable[..., Client]


@pytest.fixture
def connect(server: IntentServer) -> Iterator[Open]:
    """`connect(host='hv1', timeout=..., on_change=...)`: clients that are closed at the end."""
    with contextlib.ExitStack() as stack:

        def make(
            remote: str = server.remote, host: str = "hv1", timeout: float = SECONDS, **keys: Any
        ) -> Client:
            db = Client(remote, host=host, timeout=timeout, **keys)
            return stack.enter_context(contextlib.closing(db))

        yield make


def lans(name: str, *networks: str, bridge: str = "", description: str = "") -> Topology:
    """A topology of some networks and one bridge."""
    return Topology.model_validate(
        {
            "name": name,
            "description": description,
            "tenants": {"t": {"description": description}},
            "networks": {network: {"tenant": "t", "description": description} for network in networks},
            "nodes": {bridge or f"br-{name}": {"kind": "bridge", "description": description}},
        }
    )


def rich(**changes: Any) -> Topology:
    return Topology.model_validate(RICH | changes)


def acl(name: str, *ports: int) -> PolicyChange:
    rule = {"direction": "in", "action": "allow", "protocol": "tcp", "ports": list(ports)}
    return PolicyChange("acls", name, (Rule.model_validate(rule),), f"{name}.yaml:1")


def fine(_stored: Stored) -> None:
    """Nothing speaks against it."""
