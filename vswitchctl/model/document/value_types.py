"""The types of values that several sections of the topology file share, such as names and addresses."""

from typing import Annotated

from pydantic import (
    AfterValidator,
    BaseModel,
    BeforeValidator,
    ConfigDict,
    Field,
    StringConstraints,
)

from vswitchctl.model.document.address_ranges import address_range
from vswitchctl.model.document.declaration import Quantity, key
from vswitchctl.model.document.device_names import device_name as device_name  # noqa: PLC0414  # apps import it here
from vswitchctl.model.document.invalid_value import InvalidValue
from vswitchctl.model.document.ovsdb_addresses import parse_server_address
from vswitchctl.model.document.spellings import (
    ONE_OR_MANY,
    address,
    allowed_addresses,
    interface_address,
    mac,
    route_target,
    subnet,
    tunnel_address,
)
from vswitchctl.model.document.vlan_interfaces import tag_of

# The range of usable VLAN IDs. ID 0 marks priority tags, and 4095 is reserved (IEEE 802.1Q 9.6).
VLAN_MIN = 1
VLAN_MAX = 4094

# The range of usable virtual network identifiers (VNIs). A VNI has 24 bits (RFC 7348 section 5, RFC 8926
# section 3.4). VNI 0 is left for tunnel traffic that belongs to no network.
VNI_MIN = 1
VNI_MAX = 2**24 - 1


LEARN_LIMIT = 1024
"""The default limit on the number of MAC addresses that a bridge learns per port and network."""


# The range of valid MTUs. IPv4 needs 68 bytes (RFC 791), and a veth supports at most 65535.
MTU_MIN = 68
MTU_MAX = 65535


NAME = r"^[A-Za-z0-9][A-Za-z0-9_.-]*$"

Name = Annotated[
    str,
    StringConstraints(pattern=NAME, max_length=63),
    Field(
        description=(
            "A name of at most 63 characters. The name may contain letters, digits, '_', '.' and '-', and "
            "must begin with a letter or a digit."
        )
    ),
]


def _check_nic_name(value: str) -> str:
    nic, dot, tag = value.partition(".")
    if tag_of(value):
        return _check_nic_name(nic) + dot + tag
    address = mac(value)
    if address != value:
        raise InvalidValue(
            "the name of a NIC must be its MAC address in lower case with colons", f'write "{address}"'
        )
    return address


def _check_domain_name(value: str) -> str:
    if not value.isprintable() or "/" in value or value != value.strip():
        raise InvalidValue(
            "not a valid name for a libvirt domain", "write the name as shown by 'virsh list --all'"
        )
    return value


def _normalise_server_address(value: str) -> str:
    return str(parse_server_address(value))


Mac = Annotated[str, AfterValidator(mac)]
NicMac = Annotated[str, AfterValidator(_check_nic_name)]
DomainName = Annotated[
    str, StringConstraints(min_length=1, max_length=255), AfterValidator(_check_domain_name)
]
Subnet = Annotated[str, AfterValidator(subnet)]
OwnedSubnets = Annotated[tuple[Subnet, ...], ONE_OR_MANY]
InterfaceAddress = Annotated[str, AfterValidator(interface_address)]
Address = Annotated[str, AfterValidator(address)]
TunnelAddress = Annotated[str, AfterValidator(tunnel_address)]
EndpointText = Annotated[str, AfterValidator(_normalise_server_address)]
AllowedAddresses = Annotated[str, AfterValidator(allowed_addresses)]
AddressRange = Annotated[str, BeforeValidator(address_range)]
RouteTarget = Annotated[str, AfterValidator(route_target)]
Vlan = Annotated[int, Field(ge=VLAN_MIN, le=VLAN_MAX), Quantity("a VLAN tag")]
Vni = Annotated[int, Field(ge=VNI_MIN, le=VNI_MAX), Quantity("a VNI")]
UdpPort = Annotated[int, Field(ge=1, le=65535), Quantity("a UDP port")]
Mtu = Annotated[int, Field(ge=MTU_MIN, le=MTU_MAX), Quantity("an MTU")]
LearnLimit = Annotated[
    int,
    Quantity("a limit", "learned MAC addresses per port"),
    Field(
        ge=0,
        le=65535,
        description=(
            "The maximum number of MAC addresses that a bridge learns on this port for each network. The "
            "value 0 disables MAC learning on the port. Default: 1024."
        ),
    ),
]
EndText = Annotated[
    str, Field(description="A node or an interface, written as 'node' or 'node:interface'.", min_length=1)
]


def names_joined_vm(text: str) -> bool:
    """Check whether a name has the form NETWORK/DOMAIN.

    This form names a VM whose network is set in its libvirt XML instead of in the topology file.
    """
    return "/" in text


class ClosedModel(BaseModel):
    """The base class of the parts of a topology file, which are immutable and reject unknown keys."""

    model_config = ConfigDict(extra="forbid", frozen=True)


class Entity(ClosedModel):
    """The base class of topology objects."""

    description: str = key("", description="A free-text comment, which does not affect the network.")
