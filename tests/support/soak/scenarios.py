"""The scenarios about tenants, topologies, VMs and hosts. `database_scenarios` has those about writes.

A scenario only has to build its situation, because the checks at the end of the round judge the result.
"""

import json
import socket
import time
from collections.abc import Mapping
from contextlib import ExitStack

from tests.support.lab import dns_rules
from tests.support.lab import exit_host as through_host
from tests.support.scenarios.rented_server import ask
from tests.support.soak.checks import await_convergence, check_site
from tests.support.soak.documents import (
    HOSTS,
    MAIN,
    MEMBERS,
    SECOND,
    VMS,
    bridge_name,
    first_document,
    namespace,
    repair,
)
from tests.support.soak.endpoints import read_endpoints
from tests.support.soak.host_state import daemon_log, read_state, state_changes
from tests.support.soak.hosts import SHUT_OFF, Host
from tests.support.soak.operations import migrate
from tests.support.soak.packets import LEAK_TIMEOUT
from tests.support.soak.site import Site
from tests.support.soak.sockets import open_socket, received
from tests.support.soak.steps import scenario
from tests.support.soak.vms import create, take_over
from tests.support.soak.writes import Write
from tests.support.waiting import until, until_no_problems
from vswitchctl.features.lan.uplink_timers import HANDOVER_TIME
from vswitchctl.runtime.time_scale import scaled

GUEST_PORT = 7000
GUEST_BROADCAST = "10.1.0.255"
RESTART_TIMEOUT = scaled(6.0)
"""After a restart, a host has this long to return to its previous state."""


def _member(site: Site) -> Host:
    return site.rng.choice(site.unharmed(MEMBERS))


def _replace_guest(site: Site, hosts: Mapping[str, str], *, has_acl: bool = False) -> dict[str, str]:
    """Replace the guest tenant of an earlier scenario with a new one, in one write.

    `hosts` gives the host of a namespace for each role. Return the name of the namespace for each role.
    """
    document, label = site.newest(MAIN)[1], site.generate.label()
    tenant = f"guest{label}"
    network, acl = f"{tenant}-1", f"{tenant}-acl0"
    # A file cannot delete a node that was added outside it, so the tenant of such a node has to stay.
    staying = {node["tenant"] for node in document["nodes"].values() if node.get("standalone")}
    kept = {
        section: {
            name: entity
            for name, entity in document[section].items()
            if not name.startswith("guest") or name.partition("-")[0] in staying
        }
        for section in ("networks", "acls")
    }
    document = repair(document | kept)
    document["networks"][network] = {"tenant": tenant, "subnets": ["10.1.0.0/24"]}
    if has_acl:
        document["acls"][acl] = [{"direction": "in", "action": "allow", "protocol": "icmp"}]
    names = {role: f"{label}-{role}" for role in hosts}
    for role, host in hosts.items():
        document["nodes"][names[role]] = namespace(tenant, host, network, acls=[acl])
    site.insist(Write(MAIN, "file", value=repair(document), note=f"with {tenant}"), _member(site))
    return names


@scenario()
def replace_tenant_while_host_lags(site):
    """Check that a new tenant shares no network with an old tenant that a lagging host still serves."""
    lagging, *others = site.rng.sample(site.newest(MAIN)[1]["hosts"], 3)
    hosts = {"a": lagging, "b": others[0], "c": others[1]}
    old = _replace_guest(site, hosts)
    await_convergence(site)
    kind, program = site.rng.choice((("kill", "daemon"), ("stop", "daemon"), ("mgmt", "")))
    site.break_host(site.hosts[lagging], kind, program)
    new = _replace_guest(site, hosts)
    for host in others:
        until(lambda host=host: _has_applied(site, site.hosts[host]), f"{host} has the new tenant")
    heard = _exchange_broadcasts(site, {old["a"]: lagging, new["b"]: others[0], new["c"]: others[1]})
    crossings = sorted(pair for pair in heard if old["a"] in pair)
    assert not crossings, f"frames pass between the old and the new tenant (sender, receiver): {crossings}"


def _has_applied(site: Site, host: Host) -> bool:
    generation, views = site.newest(MAIN)[0], host.get("/topologies?host=.") or ()
    return any(
        (view["name"], view["generation"]) == (MAIN, generation) and view["status"] in ("in-sync", "pending")
        for view in views
    )


def _exchange_broadcasts(site: Site, hosts: Mapping[str, str]) -> set[tuple[str, str]]:
    """Broadcast from three namespaces until the last two hear each other. Return (sender, receiver) pairs."""
    heard = set[tuple[str, str]]()
    with ExitStack() as stack:
        sockets = {
            name: stack.enter_context(open_socket(site.hosts[host].namespace(name), socket.SOCK_DGRAM))
            for name, host in hosts.items()
        }
        for one in sockets.values():
            one.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
            one.bind(("", GUEST_PORT))

        def exchange():
            for name, sender in sockets.items():
                sender.sendto(name.encode(), (GUEST_BROADCAST, GUEST_PORT))
            time.sleep(LEAK_TIMEOUT)
            for name, receiver in sockets.items():
                heard.update((data.decode(), name) for data in received(receiver) if data.decode() != name)
            return heard

        _, first, second = hosts
        until(lambda: exchange() >= {(first, second), (second, first)}, "the new tenant has its network")
        return exchange()


def _add_filtered_nodes(site: Site) -> dict[str, str]:
    """Add two namespaces with an ACL to each of two hosts. Return the other host for one of each pair.

    Each host gives out its lowest free conntrack zones. In this order of the nodes, at least one of the two
    returned namespaces therefore has a zone that is in use on the other host.
    """
    one, other = site.rng.sample(site.newest(MAIN)[1]["hosts"], 2)
    names = _replace_guest(site, {"a": one, "b": one, "c": other, "d": other}, has_acl=True)
    return {names["a"]: other, names["d"]: one}


def _set_node(site: Site, name: str, **changes) -> None:
    node = site.newest(MAIN)[1]["nodes"][name] | changes
    site.insist(Write(MAIN, "nodes", name, node, json.dumps(changes)), _member(site))


def _make_movable_and_migrate(site: Site, targets: Mapping[str, str]) -> None:
    for name in targets:
        _set_node(site, name, movable=True)
    await_convergence(site)
    for name, target in targets.items():
        assert migrate(site, _member(site), MAIN, name, target), f"{name} has not migrated to {target}"


@scenario()
def migrate_filtered_nodes(site):
    """Make namespaces with an ACL movable by writes of single nodes, and migrate them."""
    _make_movable_and_migrate(site, _add_filtered_nodes(site))


@scenario()
def move_filtered_nodes(site):
    """Give namespaces with an ACL another host by writes of single nodes, and migrate them back."""
    targets = _add_filtered_nodes(site)
    origins = {name: site.newest(MAIN)[1]["nodes"][name]["bridge"] for name in targets}
    for name, target in targets.items():
        _set_node(site, name, bridge=target)
    _make_movable_and_migrate(site, origins)


@scenario()
def refer_to_single_node(site):
    """Add a node outside the file, and apply a file with a group that contains the node."""
    document = site.newest(MAIN)[1]
    if "single" not in document["nodes"]:
        node = namespace("red", site.rng.choice(MEMBERS), "pool")
        site.insist(Write(MAIN, "nodes", "single", node), _member(site))
    document = site.newest(MAIN)[1]
    tenant = document["nodes"]["single"]["tenant"]
    group = {"members": ["single:eth0"], "description": site.generate.label()}
    document = document | {"groups": document["groups"] | {f"{tenant}-g0": group}}
    site.insist(Write(MAIN, "file", value=document, note="with a single node in a group"), _member(site))


@scenario()
def add_second_topology(site):
    """Apply the second topology anew on hv1, where both topologies have an ACL."""
    if SECOND in site.documents:
        site.insist(Write(SECOND, "destroy"), _member(site))
    site.insist(Write(SECOND, "file", value=first_document(SECOND), note="first"), site.hosts["hv1"])


@scenario()
def destroy_and_restore(site):
    """Destroy the main topology under its VMs, check that nothing is left, and roll back."""
    generation = site.histories[MAIN].generation
    site.witness.excuse()
    site.insist(Write(MAIN, "destroy"), _member(site))
    check_site(site)
    site.insist(Write(MAIN, "rollback", generation), _member(site))


@scenario()
def take_over_vm(site):
    """Cut the power of a VM's host, and check that the VM gets its address on another host."""
    hosts = site.newest(MAIN)[1]["hosts"]
    if not any(domain.state != SHUT_OFF and domain.host in hosts for domain in site.domains()):
        _recreate_vm(site, site.rng.choice(list(VMS)), site.hosts[site.rng.choice(hosts)])
    domain = site.rng.choice([one for one in site.domains() if one.state != SHUT_OFF and one.host in hosts])
    address = until(lambda: _connected_address(site, domain.name, domain.host), f"{domain.name} is connected")
    site.break_host(site.hosts[domain.host], "host")
    heir = site.rng.choice(site.unharmed(hosts))
    assert take_over(site, domain._replace(state=SHUT_OFF, tap=""), heir) == ""
    new_address = until(lambda: _connected_address(site, domain.name, heir.name), f"{heir.name} has the VM")
    assert new_address == address, f"the takeover has changed the address of {domain.name}"
    site.journal.note(f"  {heir.name} has taken over {domain.name}")


def _recreate_vm(site: Site, name: str, host: Host) -> None:
    site.vm_addresses.pop(name, None)
    for domain in site.domains():
        if domain.name == name:
            site.hosts[domain.host].virsh("destroy", name)
            site.hosts[domain.host].virsh("undefine", name)
    assert create(site, name, host) == ""


def _connected_address(site: Site, vm: str, host: str) -> str | None:
    ends = read_endpoints(site, site.hosts[host], "?host=.")
    return next((end.ip for end in ends if (end.vm, end.host, end.status) == (vm, host, "in-sync")), None)


@scenario()
def remove_and_rejoin_host(site):
    host, member = site.rng.choice(HOSTS[2:]), site.rng.choice(HOSTS[:2])
    site.journal.note(f"  {member} removes and invites {host}")
    site.lab.run(member, "vswitchctl", "cluster", "remove", host, "--yes")
    options = ["--eligible"] if host in MEMBERS else []
    invitation = json.loads(site.lab.run(member, "vswitchctl", "cluster", "invite", host, "--json", *options))
    site.lab.run(host, "vswitchctl", "cluster", "join", "--replace", invitation["token"])
    site.lab.run(member, "vswitchctl", "cluster", "status", "--wait")


def _read_settled_state(site: Site, host: Host) -> set[str]:
    """Read a host's state once no gateway waits to move back to its first host, which changes flows."""

    def is_returning(name: str) -> bool:
        report = site.hosts[name].get(f"/hosts/{name}/maintenance")
        return report is not None and report["is_returning"]

    until(lambda: not any(map(is_returning, HOSTS)), "no host is on probation")
    time.sleep(HANDOVER_TIME)
    return read_state(host)


def check_restart(site: Site, host: Host) -> None:
    """Check that a new daemon computes the state that the old daemon has reached by many small changes."""
    before = _read_settled_state(site, host)
    site.lab.run(host.name, "vswitchctl", "restart")
    await_convergence(site)
    _check_unchanged(site, host, before)


def _check_unchanged(site: Site, host: Host, before: set[str]) -> None:
    what = f"the restart has changed nothing on {host.name}"
    until_no_problems(lambda: state_changes(host, before), what, RESTART_TIMEOUT)
    site.journal.count("checks", "lines of state that a restart has kept", len(before))


@scenario(2)
def restart_daemon(site):
    # The driver restarts hv1 only at the end, so that the caches of its daemon grow old.
    check_restart(site, site.hosts[site.rng.choice(HOSTS[1:])])


@scenario()
def restart_daemon_without_database(site):
    """Check that the saved topologies give a host the same state as the database."""
    host = site.hosts[site.rng.choice(site.newest(MAIN)[1]["hosts"][1:])]
    before = _read_settled_state(site, host)
    site.break_host(host, "mgmt")
    # Until the election timer expires, a member's server would give the new daemon all topologies.
    until(
        lambda: not site.lab.succeeds(host.name, "vswitchctl", "db", "status"),
        f"{host.name} has noticed that it is cut off",
    )
    old_log = daemon_log(host)
    site.lab.run(host.name, "vswitchctl", "restart")
    until(
        lambda: "restored the saved" in daemon_log(host)[len(old_log) :], f"{host.name} uses its saved copy"
    )
    until(lambda: _has_applied(site, host), f"{host.name} has applied its saved copy")
    _check_unchanged(site, host, before)


@scenario()
def route_through_host(site):
    """Check a router behind a random host, while that host loses a program and its rules."""
    lab, hosts = site.lab, MEMBERS
    exit_host, home, destination = (site.rng.choice(hosts) for _ in range(3))
    text = through_host.topology_text(hosts, exit_host, home)
    with through_host.lab_provider(lab, exit_host) as provider:
        lab.run(exit_host, "sh", "-ec", 'printf %s "$1" | vswitchctl apply - --yes', "sh", text)
        through_host.check_paths(lab, provider, home)
        if destination != home:
            through_host.check_migrations(lab, provider, home, destination)
        site.break_host(site.hosts[exit_host], "kill", site.rng.choice(("daemon", "ovs")))
        lab.run(exit_host, "nft", "delete", "table", "inet", "vswitchctl-exit")
        through_host.check_hosts_are_closed(lab, hosts, destination)
        site.heal()
        through_host.check_paths(lab, provider, destination)
        until(lambda: lab.succeeds(exit_host, "vswitchctl", "destroy", "exit", "--yes"), "it is destroyed")
        until(
            lambda: "vswitchctl-exit" not in lab.run(exit_host, "nft", "list", "tables"), "the table is gone"
        )


@scenario()
def allow_dns_name(site):
    """Check a rule with a DNS name, while its namespace migrates and the new host loses a program."""
    lab, hosts = site.lab, MEMBERS
    exit_host, (home, destination) = site.rng.choice(hosts), site.rng.sample(hosts, 2)
    text = dns_rules.topology_text(hosts, exit_host, home)
    with dns_rules.update_servers(lab, hosts, exit_host) as provider:
        lab.run(exit_host, "sh", "-ec", 'printf %s "$1" | vswitchctl apply - --yes', "sh", text)
        addresses = dns_rules.check_migrations(lab, provider, home, destination)
        site.break_host(site.hosts[destination], "kill", site.rng.choice(("daemon", "ovs")))
        site.heal()
        node = through_host.namespace(lab, destination, through_host.NODE)
        until(lambda: all(ask(node, address, seconds=1) for address in addresses), "the addresses are open")
        dns_rules.reached_address(lab, destination)
        until(lambda: lab.succeeds(exit_host, "vswitchctl", "destroy", "exit", "--yes"), "it is destroyed")
        until(
            lambda: "vswitchctl-exit" not in lab.run(exit_host, "nft", "list", "tables"), "the table is gone"
        )


@scenario()
def hold_tunnel(site):
    """Hold a tunnel down across a restart of one of its daemons, while the witnesses keep sending."""
    hosts = site.rng.sample(site.newest(MAIN)[1]["hosts"], 2)
    path = f"/links/{MAIN}/{bridge_name(MAIN, hosts[0])}/{bridge_name(MAIN, hosts[1])}/hold"
    member = _member(site)
    until(lambda: member.request("PUT", path).status == 200, "the tunnel is held down")
    site.break_host(site.hosts[hosts[0]], "kill", "daemon")
    site.heal()
    until(lambda: (site.hosts[hosts[0]].get(path) or {}).get("held"), "the hold has outlasted the restart")
    until(lambda: member.request("DELETE", path).status == 204, "the tunnel is released")
