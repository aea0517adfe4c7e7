"""Find out which firewall the host runs, and name the commands that let the traffic of vswitchctl through it.

A firewall counts only while it is turned on, because it is recognised by the tables and chains that it has
loaded. vswitchctl never changes these rules.
"""

from __future__ import annotations

from contextlib import suppress
from ipaddress import ip_address
from pathlib import Path
from typing import Final, Literal

from vswitchctl.drivers.netlink.nftables import NFPROTO_INET, NFPROTO_IPV4, has_chain, has_table

Firewall = Literal["ufw", "firewalld", "Docker"]

PROFILE: Final = "vswitchctl"
"""The name of the ufw profile and of the firewalld service in the folder `firewall`."""

RELOAD: Final = "firewall-cmd --reload"

BRIDGE_SYSCTLS: Final = Path("/proc/sys/net/bridge")
"""This directory exists only while the module br_netfilter is loaded."""


def running_firewalls() -> list[Firewall]:
    """Return the programs that have loaded firewall rules. Rules in iptables-legacy are not visible."""
    found: list[Firewall] = []
    with suppress(OSError):  # The kernel has no nftables, or the caller is not root.
        if has_chain(NFPROTO_IPV4, "filter", "ufw-user-input"):
            found.append("ufw")
        if has_table(NFPROTO_INET, "firewalld"):
            found.append("firewalld")
        if has_chain(NFPROTO_IPV4, "filter", "DOCKER-USER"):
            found.append("Docker")
    return found


def filters_bridges(version: int) -> bool:
    """Check whether the firewall sees the IPv4 or IPv6 packets that cross a Linux bridge.

    See "Netfilter" in Documentation/networking/bridge.rst of Linux.
    """
    name = "iptables" if version == 4 else "ip6tables"
    try:
        return (BRIDGE_SYSCTLS / f"bridge-nf-call-{name}").read_text().strip() == "1"
    except OSError:
        return False


def describe_opening_ports(host: str = "", source: str = "") -> str:
    """Return a sentence on how to open this host's firewall for another host, or '' without a firewall."""
    firewalls = running_firewalls()
    address = source or "ADDRESS"
    if "ufw" in firewalls:
        name = "ufw"
        command = f"ufw allow from {address} to any app {PROFILE}"
    elif "firewalld" in firewalls:
        family = f"ipv{ip_address(source).version if source else 4}"
        rule = f"rule family={family} source address={address} service name={PROFILE} accept"
        name = "firewalld"
        command = f"firewall-cmd --permanent --add-rich-rule='{rule}' && {RELOAD}"
    else:
        return ""
    subject = f"Host {host}" if host else "This host"
    return f"{subject} runs {name}. To open its ports for {source or 'each other host'}, run there: {command}"


def bridge_commands(firewalls: list[Firewall], bridge: str, version: int) -> list[str]:
    """Return the commands that let the packets inside a Linux bridge pass the firewalls."""
    iptables = "iptables" if version == 4 else "ip6tables"
    commands: dict[Firewall, str] = {
        "ufw": f"ufw route allow in on {bridge} out on {bridge}",
        "firewalld": f"firewall-cmd --permanent --zone=trusted --change-interface={bridge} && {RELOAD}",
        "Docker": f"{iptables} -I DOCKER-USER -i {bridge} -o {bridge} -j ACCEPT",
    }
    if not firewalls:
        return [f"{iptables} -I FORWARD -i {bridge} -o {bridge} -j ACCEPT"]
    return [commands[name] for name in firewalls]


def exit_commands(firewalls: list[Firewall], device: str, versions: list[int]) -> list[str]:
    """Return the commands that let the host forward the packets from and to a router with `through_host`."""

    def accept(chain: str) -> list[str]:
        programs = ("iptables" if version == 4 else "ip6tables" for version in versions)
        return [f"{program} -I {chain} -{side} {device} -j ACCEPT" for program in programs for side in "io"]

    policy = "--set-target=ACCEPT", "--add-ingress-zone=ANY", "--add-egress-zone=trusted"
    commands: dict[Firewall, list[str]] = {
        "ufw": [f"ufw route allow {direction} on {device}" for direction in ("in", "out")],
        "firewalld": [
            f"firewall-cmd --permanent --zone=trusted --change-interface={device}",
            f"firewall-cmd --permanent --new-policy={PROFILE}",
            *(f"firewall-cmd --permanent --policy={PROFILE} {options}" for options in policy),
            RELOAD,
        ],
        "Docker": accept("DOCKER-USER")[:2],
    }
    return [command for name in firewalls for command in commands[name]] or accept("FORWARD")
