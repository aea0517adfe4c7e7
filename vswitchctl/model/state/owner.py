"""Identify the topology object that owns a host resource, such as a port or a flow."""

from typing import NamedTuple

from vswitchctl.model.entity_id import EntityId, split_entity

OWNER_PREFIX = "vswitchctl:"


class Owner(NamedTuple):
    """The topology object that a resource belongs to, such as ('two-tenants', 'nodes/web1')."""

    topology: str
    entity: EntityId

    def part(self, *path: object) -> Owner:
        """Return the owner for a part of the object, such as its flows in one VLAN."""
        return Owner(self.topology, EntityId("/".join((self.entity, *map(str, path)))))

    @property
    def text(self) -> str:
        return f"{self.topology}/{self.entity}"

    @property
    def label(self) -> str:
        """Return the object's name for a message, such as 'interface web1:eth0' or 'router edge'."""
        section, name = split_entity(self.entity)
        return f"{section.removesuffix('s')} {name}"

    @property
    def alias(self) -> str:
        return f"{OWNER_PREFIX}{self.topology}/{self.entity}"
