"""Determine the health of a VM interface from its NIC's state and the addresses that the VM uses."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, replace
from ipaddress import ip_address, ip_network

from vswitchctl.diagnostics.health.vm_expectations import ExpectedInterface, RefusedNic
from vswitchctl.diagnostics.health.vm_own_address import describe_assignment
from vswitchctl.model.ip_numbers import eui64
from vswitchctl.model.state.domains import Domain, DomainInterface
from vswitchctl.model.views.health import Health
from vswitchctl.shell_words import shell_command

_PRIVATE = "private SLAAC (temporary or stable-privacy)"
"""An address counts as private if its identifier is too long to have been typed."""

_ALL_IP_VERSIONS = 0
"""This value of `NicVerdict.ip_version` says that a fault is not limited to IPv4 or IPv6."""


@dataclass(frozen=True, slots=True)
class NicVerdict:
    """The result of the health check of a VM interface.

    - `problem` describes the fault with the placeholder $vm for the VM, and `condition` is its code.
    - `lacks_lease` is true if a stopped DHCP service would explain the fault.
    - `lacks_address` is true if the VM's NIC works, but the VM does not use its address.
    - `max_packet` is the largest packet size that works, if only large packets are lost.
    - `ip_version` is 4 or 6 if only IPv4 or only IPv6 is affected.
    - `explained_by` lists the IDs of the possible root causes.
    """

    health: Health
    problem: str = ""
    remedy: str = ""
    lacks_lease: bool = False
    max_packet: int = 0
    ip_version: int = _ALL_IP_VERSIONS
    explained_by: tuple[str, ...] = ()
    lacks_address: bool = False
    condition: str = ""

    def reason(self, vm: str, host: str) -> str:
        """Return the problem text, with the names of the VM and its host."""
        return self.problem.replace("$vm", f"VM {vm} on host {host}", 1)


WORKING = NicVerdict(Health.OK)
JUST_STARTED = NicVerdict(Health.INACTIVE, "$vm has just started", condition="just-started")
"""A VM that has just arrived by a migration gets this verdict too."""


def judge_absent_vm(domain: Domain | None, *, libvirt_replies: bool) -> NicVerdict:
    """Return the health of an interface if its VM is not running or the VM's state is unknown."""
    if domain is None and libvirt_replies:
        return NicVerdict(Health.INACTIVE, "$vm is not defined in libvirt")
    if domain is None or domain.unread:
        return NicVerdict(
            Health.UNCHECKED, "$vm cannot be checked, because libvirt returns no details of the VM"
        )
    if domain.migration:
        state = "migrating"
    elif domain.starting:
        state = "starting"
    else:
        state = domain.state
    return NicVerdict(Health.INACTIVE, f"$vm is not running ({state})")


def judge_refused_nic(nic: RefusedNic) -> NicVerdict:
    """Return the health of a running VM's NIC that could not join its network."""
    advice = nic.refusal.remedy
    remedy = f"{advice[:1].upper()}{advice[1:]}." if advice else "Correct the NIC in the VM's XML."
    causes = (nic.cause,) if nic.cause else ()
    return NicVerdict(
        Health.DOWN,
        f"$vm has no network: {nic.refusal.reason}",
        remedy,
        explained_by=causes,
        condition="refused",
    )


def judge_missing_nic(expected: ExpectedInterface, domain: Domain) -> NicVerdict:
    """Return the health of an interface that the topology lists but the running VM does not have."""
    if expected.has_joined:  # Users may unplug a NIC that is defined only in libvirt.
        return NicVerdict(Health.INACTIVE, f"$vm no longer has the NIC {expected.mac}")
    macs = ", ".join(nic.mac for nic in domain.interfaces) or "none"
    return NicVerdict(
        Health.DOWN,
        f"$vm has no NIC with the MAC address {expected.mac} (its NICs: {macs})",
        "Correct the MAC address in the topology file, or attach the NIC: "
        + shell_command("vswitchctl vm attach", domain.name, expected.mac),
        condition="no-nic",
    )


def judge_nic(
    expected: ExpectedInterface, vm: str, nic: DomainInterface, own_networks: Collection[str]
) -> NicVerdict:
    """Check that libvirt reports the NIC's link as up, and the NIC as attached to the right network.

    `own_networks` names the libvirt networks that vswitchctl manages.
    """
    if not nic.link_up:
        return NicVerdict(
            Health.DOWN,
            f"$vm has a NIC ({nic.mac}) whose link is set to down",
            f"Set the link up: {shell_command('virsh domif-setlink', vm, nic.mac, 'up')}",
            condition="link-down",
        )
    # For a NIC in the topology file, the file wins over the VM's XML. A different network in the XML is
    # therefore a fault only if the NIC has joined through its XML, or if the XML names one of our networks.
    names_our_network = nic.type == "network" and nic.source in own_networks
    xml_must_agree = (expected.has_joined and nic.type != "bridge") or names_our_network
    is_vlan_interface = bool(expected.tag)  # The XML names the network of the NIC, not those of its VLANs.
    if xml_must_agree and not is_vlan_interface and nic.source != expected.libvirt_network:
        return NicVerdict(
            Health.DEGRADED,
            (
                f"$vm's NIC {nic.mac} should be in network {expected.interface.network}, but libvirt "
                "has moved the NIC to another network"
            ),
            "Detach the NIC and attach it again."
            if expected.has_joined
            else "Name the same network in the topology file and in the VM's XML.",
        )
    return WORKING


def judge_mtu(expected: ExpectedInterface, device: str, device_mtu: int | None) -> NicVerdict:
    """Report a TAP device whose MTU is too small. The user must correct the MTU in the VM's XML."""
    if device_mtu is None or device_mtu >= expected.mtu:
        return WORKING
    return NicVerdict(
        Health.DEGRADED,
        (
            f"$vm loses packets that are larger than {device_mtu} bytes, which is the MTU of its TAP "
            f"device {device}. Network {expected.interface.network} has a larger MTU of {expected.mtu} "
            "bytes"
        ),
        f"Add <mtu size='{expected.mtu}'/> to the <interface> in the VM's XML. Then shut the VM down and "
        "start it again.",
        max_packet=device_mtu,
        condition="mtu",
    )


def judge_addresses(
    expected: ExpectedInterface, senders: Mapping[str, str], former_addresses: Collection[str] = ()
) -> NicVerdict:
    """Check that a VM replied to the probes from its expected IP and MAC addresses.

    `senders` holds {source IP: source MAC} for the replies. One reply per IP version is enough, because DHCP
    assigns only one IPv4 address.
    """
    interface = expected.interface
    addresses = list(interface.bare_ips)
    confirmed = [address for address in addresses if address in senders]
    allowed_macs = {expected.mac, *(pair.mac for pair in interface.allowed)}
    used_macs = [senders[address] for address in confirmed]
    if used_macs and interface.port_security and allowed_macs.isdisjoint(used_macs):
        return _wrong_mac_verdict(expected, used_macs[0])
    working_versions = set(map(_ip_version, confirmed))
    missing = [address for address in addresses if _ip_version(address) not in working_versions]
    if not missing:
        return WORKING
    missing.sort(key=_ip_version)  # Report IPv4 before IPv6.
    lost_version = _ip_version(missing[0]) if confirmed else _ALL_IP_VERSIONS
    return _missing_address_verdict(expected, missing, lost_version, senders, former_addresses)


def judge_lease(expected: ExpectedInterface, address: str, senders: Collection[str]) -> NicVerdict:
    """Check a VM that has `address` from another DHCP server. Any reply is enough unless rules follow it."""
    used = [str(one) for one in map(ip_address, senders) if one.version == 4 and not one.is_unspecified]
    if address in used or (used and not expected.interface.ip):
        return WORKING
    if used:
        assignment = expected.topology and describe_assignment(expected.topology, expected.name, used[0])
        return NicVerdict(
            Health.DOWN if expected.interface.port_security else Health.DEGRADED,
            f"$vm uses {used[0]}, but rules and port forwards follow its lease {address}",
            assignment or "Renew the lease in the VM, or write its address in the file.",
            condition="wrong-address",
            lacks_address=True,
        )
    return NicVerdict(
        Health.DOWN,
        f"$vm does not reply at its last address {address}: it is still booting, has no lease, or drops ARP",
        "Wait until the VM has finished booting. Then check its DHCP client, and the network's DHCP server.",
        condition="silent",
        lacks_address=True,
    )


def _missing_address_verdict(
    expected: ExpectedInterface,
    missing: list[str],
    lost_version: int,
    senders: Collection[str],
    former_addresses: Collection[str],
) -> NicVerdict:
    """Explain why the `missing` addresses did not reply: the VM uses a wrong address, or it is silent."""
    # If only IPv6 fails, report 'degraded' instead of 'down', because many VMs lack DHCPv6.
    health = Health.DEGRADED if lost_version == 6 else Health.DOWN
    for address in missing:
        wrong = _find_wrong_address(expected, senders, _ip_version(address))
        if wrong:
            chosen_kind = _name_slaac_kind(wrong, expected.mac)
            if wrong in former_addresses:
                problem = f"$vm still uses its former address {wrong} instead of {address}"
            else:
                problem = f"$vm uses the {chosen_kind or 'wrong'} address {wrong} instead of {address}"
            remedy = _address_remedy(expected, address)
            if expected.topology and expected.topology.networks[expected.interface.network].external_dhcp:
                remedy += (
                    f" If it uses DHCP, reserve that address in the server, or write {wrong} in the file."
                )
            if expected.topology is not None and wrong not in former_addresses and chosen_kind != _PRIVATE:
                remedy = f"{remedy} {describe_assignment(expected.topology, expected.name, wrong)}".rstrip()
            return NicVerdict(
                health,
                problem + _describe_withheld_name(expected, lost_version),
                remedy,
                ip_version=lost_version,
                lacks_address=True,
                condition="wrong-address",
            )
    verdict = _no_reply_verdict(expected, missing[0], health, lost_version)
    if lost_version == 6 and any(one.version == 6 and one.is_link_local for one in map(ip_address, senders)):
        problem = f"$vm does not reply at its address {missing[0]}, and was seen only with a link-local one"
        verdict = replace(verdict, problem=problem)
    return replace(verdict, problem=verdict.problem + _describe_withheld_name(expected, lost_version))


def _name_slaac_kind(address: str, mac: str) -> str:
    """Return the kind of an IPv6 address that a guest has chosen by itself, or '' if it was set by hand."""
    if ":" not in address:
        return ""
    identifier = int(ip_address(address)) % (1 << 64)
    if identifier == eui64(int(mac.replace(":", ""), 16)):
        return "SLAAC (EUI-64)"
    return _PRIVATE if identifier >> 32 else ""


def _describe_withheld_name(expected: ExpectedInterface, lost_version: int) -> str:
    """Return a clause on what `features/untaken_addresses/` does about the fault."""
    return "; meanwhile, DNS gives only its IPv4 address" if lost_version == 6 and expected.has_dhcp else ""


def _wrong_mac_verdict(expected: ExpectedInterface, used_mac: str) -> NicVerdict:
    return NicVerdict(
        Health.DOWN,
        f"$vm uses the MAC address {used_mac} instead of {expected.mac}, so port security drops its frames",
        f"Set the MAC address in the VM to {expected.mac}, or add the MAC address {used_mac} to 'allowed'.",
        condition="wrong-mac",
    )


def _no_reply_verdict(
    expected: ExpectedInterface, address: str, health: Health, lost_version: int
) -> NicVerdict:
    step = "obtained its DHCP lease" if expected.has_dhcp else "configured that address"
    problem = (
        f"$vm does not reply at its address {address}: the VM is still booting, has not {step}, "
        f"uses another address, or has a firewall that drops {'ICMPv6' if ':' in address else 'ARP'}"
    )
    return NicVerdict(
        health,
        problem,
        (
            "Wait until the VM has finished booting. Then open its console to check the network "
            f"configuration. {_address_remedy(expected, address)}"
        ),
        condition="silent",
        lacks_lease=expected.has_dhcp,
        ip_version=lost_version,
        lacks_address=True,
    )


def _address_remedy(expected: ExpectedInterface, address: str) -> str:
    if expected.has_dhcp and ":" in address:
        return f"Start or restart a DHCPv6 client in the VM, or configure the address {address} in the VM."
    if expected.has_dhcp:
        return f"Restart the DHCP client in the VM, or configure the address {address} in the VM."
    return f"Configure the address {address} in the VM."


def _ip_version(address: str) -> int:
    return 6 if ":" in address else 4


def _find_wrong_address(expected: ExpectedInterface, senders: Collection[str], version: int) -> str:
    """Return an address that the VM uses although the topology does not allow it, or '' if there is none."""
    allowed = [ip_network(prefix, strict=False) for prefix in expected.nic_addresses]
    for address in map(ip_address, sorted(senders)):
        is_automatic = address.is_unspecified or address.is_link_local
        if address.version == version and not is_automatic and not any(address in net for net in allowed):
            return str(address)
    return ""
