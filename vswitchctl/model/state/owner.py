"""Identify the topology object that owns a host resource, such as a port or a flow."""

from __future__ import annotations

from typing import NamedTuple

OWNER_PREFIX = "vswitchctl:"


class Owner(NamedTuple):
    """The topology object that a resource belongs to, such as ('two-tenants', 'nodes/web1')."""

    topology: str
    entity: str

    @property
    def text(self) -> str:
        return f"{self.topology}/{self.entity}"

    @property
    def alias(self) -> str:
        return f"{OWNER_PREFIX}{self.topology}/{self.entity}"
