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
    def label(self) -> str:
        """Return the object's name for a message, such as 'interface web1:eth0' or 'router edge'."""
        section, _, name = self.entity.partition("/")
        return f"{section.removesuffix('s')} {name}"

    @property
    def alias(self) -> str:
        return f"{OWNER_PREFIX}{self.topology}/{self.entity}"
