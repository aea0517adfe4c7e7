"""Choose a network device for the uplink without disconnecting the host.

Sharing a NIC with the host is risky if the host uses DHCP. With the Open vSwitch kernel datapath, the host's
addresses must move from the NIC to an internal port. The DHCP client stays on the NIC, so the host loses its
address when the lease expires. The userspace datapath avoids this problem, because it only copies frames and
leaves the addresses on the NIC.
"""

from dataclasses import dataclass
from typing import Final

from vswitchctl.errors import UserError
from vswitchctl.model.state.host_device import host_port
from vswitchctl.model.state.host_network import HostInterface, HostNetwork
from vswitchctl.model.state.link_state import LinkState
from vswitchctl.starter.request import Request, Template, is_device_name

UPLINK_KINDS: Final = frozenset({"", "bond", "team", "vlan", "veth", "dsa", "bridge"})
"""The Linux device types that can be an uplink. The empty string stands for a physical NIC.

An uplink must connect to a LAN and be able to send frames from any MAC address.
"""


@dataclass(frozen=True, slots=True)
class UplinkChoice:
    """The device for the uplink."""

    device: str
    shared: bool = False
    """True if the host also uses the uplink's device for its own traffic."""
    userspace: bool = False
    """True if the bridge must use the userspace datapath.

    Unlike the kernel datapath, the userspace datapath lets the host keep using its IP addresses on the uplink
    NIC.
    """
    check: str = ""
    """A note that asks the user to check something about the uplink, such as a missing carrier."""


def choose_uplink(request: Request, host: HostNetwork) -> UplinkChoice | None:
    """Choose the network device for the uplink, or return None if no device is safe to use.

    The option --interface overrides the automatic choice. Raise UserError if that option names a device that
    cannot be an uplink.
    """
    if request.interface is not None:
        return _check_requested_device(request.interface, request.template, host)
    usable = [interface for interface in host.interfaces if not obstacle(interface, host)]
    free = [interface for interface in usable if _is_free(interface, request.template, host)]
    best_free = min(free, key=_rank, default=None)
    # Prefer a free device. If it is down, the NAT template uses the host's main NIC instead.
    if best_free is not None and (best_free.state is LinkState.UP or request.template is not Template.NAT):
        return _build_choice(best_free, request.template, host, proposed=True)
    # In an overlay, the tunnels need the host's main NIC, so do not offer it as the uplink.
    if request.template is Template.OVERLAY:
        return None
    for route in host.default_routes:
        interface = host.interface(route.device)
        if interface in usable and (request.template is Template.NAT or _can_share_trunk(interface)):
            return _build_choice(interface, request.template, host, proposed=True)
    return None


def _rank(nic: HostInterface) -> tuple[bool, bool, bool, str]:
    """Return a sort key that puts the best unused device first.

    Prefer a device that is up. Then prefer a veth whose peer is in a Linux bridge, because the user probably
    created it as an uplink. Then prefer a bond or a physical NIC to any other veth.
    """
    is_down = nic.state is not LinkState.UP
    lacks_peer = not nic.peer
    is_veth = nic.kind == "veth"
    return is_down, lacks_peer, is_veth, nic.name


def obstacle(interface: HostInterface, host: HostNetwork) -> str:
    """Return the reason not to propose a device as the uplink, or an empty string if the device is fine."""
    reason = _reason_unusable(interface, host)
    if reason:
        return reason
    if interface.promiscuous and interface.kind != "bridge":
        return (
            f"the device {interface.name} is in promiscuous mode, so another switch or topology may be "
            "using it"
        )
    return ""


def _reason_unusable(interface: HostInterface, host: HostNetwork) -> str:  # noqa: PLR0911
    name = interface.name
    has_ports = any(port.master == name for port in host.interfaces)
    if not is_device_name(name):
        return f"the device name {name} is not valid in a topology file"
    if interface.owned:
        return f"the device {name} belongs to vswitchctl"
    if not interface.ethernet:
        return f"the device {name} is not an Ethernet device"
    if interface.wireless:
        return f"the device {name} is a Wi-Fi device, which cannot send from other MAC addresses"
    if interface.master:
        return f"the device {name} is a port of {interface.master}"
    if interface.kind not in UPLINK_KINDS:
        return f"the device {name} is of the unsupported kind '{interface.kind}'"
    if interface.kind == "bridge" and not has_ports:
        return f"the device {name} is a Linux bridge without ports"
    if interface.upper_kinds - {"vlan"}:
        return f"the device {name} is the parent of a macvlan, macvtap or ipvlan device"
    return ""


def _is_free(interface: HostInterface, template: Template, host: HostNetwork) -> bool:
    """Return whether the uplink could have the device to itself."""
    if host.uses(interface) or interface.upper_kinds or interface.kind == "bridge":
        return False
    if interface.kind == "vlan" and template is Template.TRUNK:
        return False
    # A veth whose peer is on this host leads to a LAN only if the peer is in a Linux bridge.
    return not interface.peer or bool(_bridge_behind(interface, host))


def _can_share_trunk(interface: HostInterface) -> bool:
    """Return whether a trunk can share the host's device, which must have no DHCP lease and no VLANs."""
    return not interface.leased and not interface.upper_kinds and interface.kind not in ("bridge", "vlan")


def _bridge_behind(interface: HostInterface, host: HostNetwork) -> str:
    """Return the Linux bridge to which a veth device's peer is attached, or an empty string."""
    peer = host.interface(interface.peer)
    bridge = host.interface(peer.master) if peer is not None else None
    return bridge.name if bridge is not None and bridge.kind == "bridge" and not bridge.owned else ""


def _check_requested_device(name: str, template: Template, host: HostNetwork) -> UplinkChoice:
    interface = host.interface(name)
    if interface is None:
        return UplinkChoice(name, check=f"This host has no device named {name}. Check the name.")
    reason = _reason_unusable(interface, host)
    if reason:
        raise UserError(
            f"--interface: {name} cannot be an uplink, because {reason}",
            "specify another device. If you omit --interface, 'vswitchctl init' proposes a device",
        )
    if interface.kind == "bridge" and template is not Template.NAT:
        raise UserError(
            f"--interface: {name} is a Linux bridge, which the template '{template}' cannot use",
            "choose a NIC or a bond that is not in a bridge",
        )
    return _build_choice(interface, template, host, proposed=False)


def _build_choice(
    interface: HostInterface, template: Template, host: HostNetwork, *, proposed: bool
) -> UplinkChoice:
    if host.uses(interface) or interface.kind == "bridge":
        return _shared_choice(interface, template)
    return _dedicated_choice(interface, host, proposed=proposed)


def _dedicated_choice(interface: HostInterface, host: HostNetwork, *, proposed: bool) -> UplinkChoice:
    """Describe an uplink that the host does not use. `proposed` is false if the user named the device."""
    name = interface.name
    bridge = _bridge_behind(interface, host)
    checks = []
    if proposed and not bridge:
        checks.append(
            f"The host does not use the device {name}. Check that the device is connected to the "
            "right network."
        )
    if interface.state is not LinkState.UP:
        checks.append(f"The device {name} is down or has no carrier.")
    return UplinkChoice(name, check=" ".join(checks))


def _shared_choice(interface: HostInterface, template: Template) -> UplinkChoice:
    """Describe an uplink that also carries the host's own traffic."""
    name = interface.name
    userspace = template is Template.NAT and (interface.leased or interface.kind == "bridge")
    if userspace:
        check = (
            f"The host uses the device {name} for its own traffic. The bridge therefore uses the userspace "
            "datapath. This datapath is slower, but does not change the host's addresses. Use a separate "
            "NIC for production."
        )
    else:
        check = (
            f"The host uses the NIC {name} for its own traffic. On the kernel datapath, vswitchctl moves "
            f"the host's addresses and routes from this NIC to a new internal port, {host_port(name)}. The "
            f"host's firewall rules must therefore refer to the port {host_port(name)}. The command "
            "'vswitchctl down' can disconnect the host from the network by disabling this port. Destroy "
            "the topology before you run that command."
        )
        if interface.leased:
            check += (
                f" Move the DHCP client to the device {host_port(name)}, or the host will lose its address."
            )
    return UplinkChoice(name, shared=True, userspace=userspace, check=check)
