"""Build and parse the identifiers of topology objects, such as 'nodes/web1' and 'acls/web/3'.

The text of an identifier is part of the API, of ownership marks and of flow cookies, so it cannot change.
"""

from enum import Enum
from typing import NamedTuple, NewType

from vswitchctl.model.identifiers import split_end

EntityId = NewType("EntityId", str)


class Section(Enum):
    """The kind of an object, which is the first part of its identifier."""

    HOSTS = "hosts"
    TENANTS = "tenants"
    NETWORKS = "networks"
    NODES = "nodes"
    INTERFACES = "interfaces"
    LINKS = "links"
    ROUTERS = "routers"
    QOS = "qos"
    GROUPS = "groups"
    ACLS = "acls"
    EXPECT = "expect"

    def __init__(self, value: str) -> None:
        self.prefix = f"{value}/"

    def id(self, name: str) -> EntityId:
        return EntityId(self.prefix + name)

    def part(self, name: str, *path: object) -> EntityId:
        """Return the identifier of a part of an object, such as a rule of an ACL."""
        steps = [self.id(name), *map(str, path)]
        return EntityId("/".join(steps))

    def has(self, entity: str) -> bool:
        return entity.startswith(self.prefix)

    def name_of(self, entity: str) -> str:
        """Return the name of an object of this section. Another identifier is returned unchanged."""
        return entity.removeprefix(self.prefix)


def entity_id(section: str, name: str) -> EntityId:
    """Return an identifier for a section that is known only at run time."""
    return EntityId(f"{section}/{name}")


def interface_id(node: str, interface: str) -> EntityId:
    return EntityId(f"interfaces/{node}:{interface}")


class EntityParts(NamedTuple):
    """The parts of an identifier. For 'acls/web/3', the section is 'acls' and the name is 'web/3'."""

    section: str
    name: str

    @property
    def parent(self) -> str:
        """Return the name of the object without its parts: 'web' for both 'acls/web' and 'acls/web/3'."""
        return self.name.partition("/")[0]

    @property
    def last_part(self) -> str:
        """Return the end of the name, such as the number of the rule in 'acls/web/3'."""
        return self.name.rpartition("/")[2]

    @property
    def node(self) -> str:
        """Return the name of a node, or of the node to which an interface belongs."""
        return split_end(self.name).node


def split_entity(entity: str) -> EntityParts:
    section, _, name = entity.partition("/")
    return EntityParts(section, name)
