"""The owner of a resource: the entity of a topology for which the resource exists."""

from __future__ import annotations

from typing import NamedTuple

OWNER_PREFIX = "vswitchctl:"


class Owner(NamedTuple):
    """The entity of a topology that a resource exists for, e.g. ('two-tenants', 'links/web1:eth0--br-a')."""

    topology: str
    entity: str

    @property
    def text(self) -> str:
        return f"{self.topology}/{self.entity}"

    @property
    def alias(self) -> str:
        return f"{OWNER_PREFIX}{self.topology}/{self.entity}"
