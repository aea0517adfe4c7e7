"""Find out which firewall the host runs, and name the commands that let the traffic of vswitchctl through it.

A firewall counts only while it is turned on, because it is recognised by the tables and chains that it has
loaded. vswitchctl never changes these rules.
"""

import re
from collections.abc import Iterable, Sequence
from contextlib import suppress
from ipaddress import ip_address
from pathlib import Path
from typing import Final, Literal, NamedTuple

from vswitchctl.distribution import saved_ruleset
from vswitchctl.drivers.firewall_chains import VERSIONS_OF_FAMILY, Chain, Rule, find_dropping_chains
from vswitchctl.drivers.netlink.nftables import NFPROTO_INET, NFPROTO_IPV4, has_chain, has_table
from vswitchctl.shell_words import shell_command, shell_word

Firewall = Literal["ufw", "firewalld", "Docker"]

PROFILE: Final = "vswitchctl"
"""The name of the ufw profile and of the firewalld service in the folder `firewall`."""

RELOAD: Final = "firewall-cmd --reload"

PORTS: Final = {"tcp": ("6641", "6643-6645", "16514", "49152-49215"), "udp": ("4789", "6081", "6644")}
"""The ports of that profile."""

BRIDGE_SYSCTLS: Final = Path("/proc/sys/net/bridge")
"""This directory exists only while the module br_netfilter is loaded."""


class Remedy(NamedTuple):
    """The commands that open a firewall, and the sentences on how to keep and how to undo their rules."""

    commands: Sequence[str]
    notes: Sequence[str]

    def describe(self, request: str) -> str:
        """Return the text, which ends with the commands so that they are easy to copy."""
        commands = [f"{request}: {'; '.join(self.commands)}"] if self.commands else []
        return " ".join((*self.notes, *commands))


class _Match(NamedTuple):
    """The packets to accept, in the words of nft and of iptables."""

    nft: str
    iptables: str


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


def has_wide_policy() -> bool:
    """Check whether firewalld applies the policy that release 0.9.0 recommended."""
    with suppress(OSError):
        return has_chain(NFPROTO_INET, "firewalld", f"filter_FWD_policy_{PROFILE}")
    return False


def describe_opening_ports(host: str = "", source: str = "") -> str:
    """Return how to open this host's firewall for another host, or '' without a firewall."""
    firewalls = running_firewalls()
    address = source or "ADDRESS"
    version = ip_address(source).version if source else 4
    if "ufw" in firewalls:
        name = "ufw"
        remedy = _ufw([f"ufw allow from {address} to any app {PROFILE}"])
    elif "firewalld" in firewalls:
        rule = f"rule family=ipv{version} source address={address} service name={PROFILE} accept"
        name = "firewalld"
        remedy = _firewalld([f"--add-rich-rule='{rule}'"], "--remove-rich-rule")
    else:
        chains = _for_versions(find_dropping_chains("input").by_default, [version])
        if not chains:
            return ""
        name = "iptables" if chains[0].is_of_iptables else "nftables"
        remedy = _join(_accept_in(chain, _port_rules(address, version)) for chain in chains)
    subject = f"Host {host}" if host else "This host"
    request = f"To open its ports for {source or 'each other host'}, run there"
    return f"{subject} runs {name}. {remedy.describe(request)}"


def udp_port_remedy(port: int, version: int) -> Remedy:
    """Return how to let every client reach a UDP port of this host."""
    firewalls = running_firewalls()
    if "ufw" in firewalls:
        return _ufw([f"ufw allow {port}/udp"])
    if "firewalld" in firewalls:
        return _firewalld([f"--add-port={port}/udp"], "--remove-port")
    rules = [_Match(f"udp dport {port}", f"-p udp --dport {port}")]
    dropping = find_dropping_chains("input")
    chains = _for_versions(dropping.by_default, [version]) or _for_versions(dropping.selectively, [version])
    if not chains:  # No visible rule drops, so assume iptables-legacy.
        return _iptables("INPUT", version, rules)
    return _join(_accept_in(chain, rules) for chain in chains)


def _port_rules(address: str, version: int) -> list[_Match]:
    family = "ip" if version == 4 else "ip6"
    return [
        _Match(
            f"{family} saddr {address} {protocol} dport {{ {', '.join(ports)} }}",
            f"-s {address} -p {protocol} -m multiport --dports {','.join(ports).replace('-', ':')}",
        )
        for protocol, ports in PORTS.items()
    ]


def bridge_remedy(firewalls: list[Firewall], bridge: str, versions: list[int]) -> Remedy:
    """Return how to let the packets inside a Linux bridge pass the firewalls."""
    zone = "v-" + re.sub("[^A-Za-z0-9_-]", "_", bridge)  # The name of a zone has at most 17 characters.
    options = [
        f"--new-zone={zone}",
        f"--zone={zone} --add-forward",
        f"--zone={zone} --change-interface={shell_word(bridge)}",
    ]
    by_firewall: dict[Firewall, Remedy] = {
        "ufw": _ufw([f"ufw route allow in on {shell_word(bridge)} out on {shell_word(bridge)}"]),
        "firewalld": _firewalld(options, f"--delete-zone={zone}"),
    }
    rule = _Match(
        f'iifname "{bridge}" oifname "{bridge}"', f"-i {shell_word(bridge)} -o {shell_word(bridge)}"
    )
    return _forwarding_remedy(firewalls, by_firewall, [rule], versions, docker_versions=versions)


def exit_remedy(
    firewalls: list[Firewall], device: str, versions: list[int], drops: Sequence[Rule] = ()
) -> Remedy:
    """Return how to let the host forward the packets from and to a router with `through_host`.

    `drops` has the rules that are known to drop them.
    """
    # A policy applies to whole zones (firewalld.policies(5)), so the device gets a zone of its own.
    policy = f"{device}-in"
    options = [
        f"--new-zone={device}",
        f"--zone={device} --set-target=ACCEPT",
        f"--zone={device} --change-interface={device}",
        f"--new-policy={policy}",
        f"--policy={policy} --set-target=ACCEPT",
        f"--policy={policy} --add-ingress-zone=ANY",
        f"--policy={policy} --add-egress-zone={device}",
    ]
    by_firewall: dict[Firewall, Remedy] = {
        "ufw": _ufw([f"ufw route allow {direction} on {device}" for direction in ("in", "out")]),
        "firewalld": _firewalld(options, f"--delete-policy={policy} and then --delete-zone={device}"),
    }
    rules = [
        _Match(nft=f'iifname "{device}"', iptables=f"-i {device}"),
        _Match(nft=f'oifname "{device}"', iptables=f"-o {device}"),
    ]
    return _forwarding_remedy(firewalls, by_firewall, rules, versions, docker_versions=[4], drops=drops)


def _forwarding_remedy(
    firewalls: list[Firewall],
    by_firewall: dict[Firewall, Remedy],
    rules: list[_Match],
    versions: list[int],
    docker_versions: list[int],
    drops: Sequence[Rule] = (),
) -> Remedy:
    """Return the remedy for the named firewalls and for all other chains that drop forwarded packets."""
    remedies = [by_firewall[name] for name in firewalls if name in by_firewall]
    dropping = find_dropping_chains("forward")
    chains = _for_versions(dropping.by_default, versions)
    if "Docker" in firewalls:
        # Only some installations of Docker filter IPv6, and the others lack the chain DOCKER-USER for it.
        of_iptables = [chain for chain in chains if chain.is_of_iptables]
        filtered = [version for version in versions if _for_versions(of_iptables, [version])]
        remedies += [
            _iptables("DOCKER-USER", version, rules) for version in sorted({*docker_versions, *filtered})
        ]
    if "ufw" in firewalls or "Docker" in firewalls:
        # These programs use the chains of iptables, which the remedies above already open.
        chains = [chain for chain in chains if not chain.is_of_iptables]
    if not (remedies or chains or drops):
        # No chain drops by default, so the suspects are the chains that drop only some packets.
        chains = _for_versions(dropping.selectively, versions)
    remedies += [_accept_in(chain, rules) for chain in chains]
    for drop in drops:
        is_opened = drop.chain in chains and not drop.program.endswith("-legacy")
        if not (is_opened or _is_default_of(firewalls, drop)):
            remedies.append(_accept_before(drop, rules))
    if not remedies:
        # No visible rule drops, so assume iptables-legacy, whose rules are not visible.
        remedies = [_iptables("FORWARD", version, rules) for version in versions]
    return _join(remedies)


def _is_default_of(firewalls: list[Firewall], drop: Rule) -> bool:
    """Check whether a rule belongs to a program that has a remedy of its own."""
    if drop.chain.table == "firewalld":
        return "firewalld" in firewalls
    if drop.chain.table != "filter" or drop.program.endswith("-legacy"):
        return False
    is_in_forward = drop.chain.is_of_iptables
    if "Docker" in firewalls:
        return is_in_forward or drop.chain.name.startswith(("DOCKER", "ufw"))
    return "ufw" in firewalls and (is_in_forward or drop.chain.name.startswith("ufw"))


def _accept_before(drop: Rule, rules: list[_Match]) -> Remedy:
    chain = drop.chain
    if drop.program == "nft":
        return _accept_in(chain, rules)
    if chain.table == "filter" and chain.family in VERSIONS_OF_FAMILY:
        backend = "-legacy" if drop.program.endswith("-legacy") else ""
        return _iptables(chain.name, VERSIONS_OF_FAMILY[chain.family][0], rules, backend)
    # The other tables mostly act before the routing, where a rule cannot name the outgoing device.
    return Remedy([], [f"Change {drop}, so that it lets these packets pass."])


def _for_versions(chains: list[Chain], versions: list[int]) -> list[Chain]:
    return [chain for chain in chains if chain.sees_any(versions)]


def _join(remedies: Iterable[Remedy]) -> Remedy:
    commands: list[str] = []
    notes: list[str] = []
    for remedy in remedies:
        commands += remedy.commands
        notes += remedy.notes
    return Remedy(list(dict.fromkeys(commands)), list(dict.fromkeys(notes)))


def _ufw(commands: list[str]) -> Remedy:
    return Remedy(commands, ["The rules of ufw are permanent. To undo one, put 'delete' before 'allow'."])


def _firewalld(options: list[str], undo: str) -> Remedy:
    commands = [f"firewall-cmd --permanent {option}" for option in options]
    return Remedy([*commands, RELOAD], [f"The change to firewalld is permanent. To undo it, use {undo}."])


def _iptables(chain: str, version: int, rules: list[_Match], backend: str = "") -> Remedy:
    program = ("iptables" if version == 4 else "ip6tables") + backend
    note = (
        "To keep the rules after a reboot, add the commands to your boot scripts. To undo them, repeat the "
        "commands with -D instead of -I."
    )
    return Remedy([f"{program} -I {shell_word(chain)} {rule.iptables} -j ACCEPT" for rule in rules], [note])


def _accept_in(chain: Chain, rules: list[_Match]) -> Remedy:
    """Return the remedy for one chain, because an `accept` in any other table would not help."""
    if chain.is_of_iptables:
        return _iptables(chain.name, VERSIONS_OF_FAMILY[chain.family][0], rules)
    lines = [f"{rule.nft} accept" for rule in rules]
    quoted = " and ".join(f"'{line}'" for line in lines)
    note = (
        f"To keep the change after a reboot, begin the chain '{chain}' in {saved_ruleset()} with {quoted}. "
        "To undo it, reload that file without them."
    )
    return Remedy([shell_command("nft", f"insert rule {chain} {line}") for line in lines], [note])
