"""Check the DHCP and DNS service of each network on this host."""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from typing import Final

from vswitchctl.diagnostics.health.causes import dhcp_cause
from vswitchctl.diagnostics.health.check import (
    PROBE_TIMEOUT,
    Check,
    HealthSnapshot,
    Needs,
    check_facts,
    check_on_request,
    is_applied,
)
from vswitchctl.diagnostics.health.feature_hooks import FeatureHealth, HealthHooks, HealthSources
from vswitchctl.drivers.dnsmasq.dns_queries import MAX_QUERY_RATE
from vswitchctl.drivers.dnsmasq.instance import DIRECTORY, LOG_COMMAND, Instance, list_instances, process_name
from vswitchctl.drivers.dnsmasq.liveness import replying_services
from vswitchctl.drivers.processes.restart_log import RestartLog
from vswitchctl.features.dhcp.checks_values import value_errors
from vswitchctl.features.dhcp.compile import service_places
from vswitchctl.model.concerns import concerning
from vswitchctl.model.document.placement import local_part
from vswitchctl.model.entity_id import Section
from vswitchctl.model.faults import Fault
from vswitchctl.model.health_parts import PartKind
from vswitchctl.model.identifiers import strip_prefix_length
from vswitchctl.model.state.host_facts import HostFacts
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.resources import DesiredState, Owner, PortKey
from vswitchctl.model.views.health import Blockage, Health
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.topology.loading.marked_data import entity_of, path_text

REPLY_TIMEOUT: Final = 1.5 * PROBE_TIMEOUT
"""The health check waits this many seconds for a reply, which is long enough for a restart of dnsmasq."""

REFUSALS_REMEMBERED: Final = 60.0
"""A service counts as degraded for this many seconds after it has refused a query for its rate limit."""

SILENCE_REMEMBERED: Final = 60.0
"""The relay repeats its report of silent resolvers within this many seconds, unless it has ended."""

IPV6_START_TIMEOUT: Final = scaled(4.0)
"""The seconds to wait for a new IPv6 address to become usable.

Duplicate address detection takes up to two seconds.
"""


_fault = partial(Fault, area="daemon", check="DHCP and DNS")


def observe_dhcp(loop: LoopHandle, snapshot: HealthSnapshot) -> Iterator[Fault]:
    """Yield the DHCP health of each network. A network has one dnsmasq for each of its local bridges."""
    desired = snapshot.last_pass.desired
    if not desired.services:
        return
    ports_by_network: dict[Owner, list[PortKey]] = defaultdict(list)
    addresses: dict[str, str] = {}
    for port in desired.ovs.ports:
        service = desired.services.get(port.name)  # A DHCP service has the same name as its port.
        if service is None:
            continue
        address = _service_address(desired, service.owner, port)
        if address:
            ports_by_network[service.owner].append(port)
            addresses[port.name] = address
    replying = replying_services(addresses, REPLY_TIMEOUT)
    for owner, ports in sorted(ports_by_network.items()):
        network = Section.NETWORKS.name_of(owner.entity)
        view = partial(
            Fault,
            kind="dhcp",
            name=network,
            topology=owner.topology,
            entity=owner.entity,
            ports=tuple(port.name for port in ports),
        )
        silent = [port for port in ports if port.name not in replying]
        if not silent:
            yield _judge_replying_service(view, ports, network, snapshot.host)
        elif _is_in_transition(loop, snapshot, owner, {port.name: addresses[port.name] for port in silent}):
            yield view(
                severity=Health.INACTIVE,
                reason=(
                    f"the DHCP and DNS service of network {network} on host {snapshot.host} is being "
                    "started or changed"
                ),
            )
        else:
            problem, remedy = _diagnose(Instance(DIRECTORY / silent[0].name), owner, snapshot)
            yield view(
                severity=Health.DOWN,
                reason=(
                    f"the DHCP and DNS service of network {network} on host {snapshot.host} does not reply: "
                    f"{problem}"
                ),
                remedy=remedy,
                cause=dhcp_cause(snapshot.host, owner.topology, network),
                blocks=tuple(Blockage(bridge=port.bridge, port=port.name) for port in silent),
            )


def _judge_replying_service(view: partial[Fault], ports: Sequence[PortKey], network: str, host: str) -> Fault:
    """Return the health of a network whose dnsmasq instances all reply."""
    # An instance without a problem reports '', so `max` picks one of the problems if there are any.
    name_problem = max(Instance(DIRECTORY / port.name).name_problem for port in ports)
    if name_problem:
        return view(
            severity=Health.DEGRADED,
            reason=(
                f"the DNS rules of network {network} on host {host} may block addresses that "
                f"were looked up: {name_problem}"
            ),
            remedy=f"Check that Open vSwitch runs on host {host}, and that /run is not full.",
        )
    if any(Instance(DIRECTORY / port.name).has_refused_queries(REFUSALS_REMEMBERED) for port in ports):
        return view(
            severity=Health.DEGRADED,
            reason=(
                f"the DNS service of network {network} on host {host} refuses queries, because "
                f"the endpoints send more than {MAX_QUERY_RATE} per second that are not cached"
            ),
            remedy=(
                "Find the sender with 'vswitchctl capture', or let the endpoints use a resolver of their own."
            ),
        )
    if any(Instance(DIRECTORY / port.name).has_silent_resolvers(SILENCE_REMEMBERED) for port in ports):
        return view(
            severity=Health.DEGRADED,
            reason=(
                f"the DNS service of network {network} on host {host} cannot look up outside names, because "
                "its resolvers do not answer"
            ),
            remedy=(
                f"Check the network's 'dhcp.resolvers', or else /etc/resolv.conf on host {host}, and that "
                "this host reaches them. Without a way out, write 'resolvers: []'."
            ),
        )
    return view(severity=Health.OK)


def _is_in_transition(
    loop: LoopHandle, snapshot: HealthSnapshot, owner: Owner, silent: Mapping[str, str]
) -> bool:
    """Check whether a change, a start or a removal explains the silence of all the `silent` services.

    `silent` maps the name of each service to the address that was probed.
    """
    if not is_applied(owner.topology, loop.read_intent(), snapshot.last_pass):
        return True
    return all(
        _is_starting(name, address) or name not in loop.snapshot().last_pass.desired.services
        for name, address in silent.items()
    )


def _service_address(desired: DesiredState, owner: Owner, port: PortKey) -> str:
    """Return an address of the service, preferably an IPv4 address, or '' if the service has no address."""
    pair = desired.netlink.veths.get(f"{owner.text}/{port.bridge}")
    addresses = sorted(pair.b.addresses if pair else (), key=lambda address: (":" in address, address))
    return strip_prefix_length(addresses[0]) if addresses else ""


def _is_starting(namespace: str, address: str) -> bool:
    instance = Instance(DIRECTORY / namespace)
    return ":" in address and not instance.problem and instance.age < IPV6_START_TIMEOUT


def _diagnose(instance: Instance, owner: Owner, snapshot: HealthSnapshot) -> tuple[str, str]:
    """Return why a dnsmasq does not reply, and the remedy."""
    host = snapshot.host
    pid = instance.pid
    if pid is not None:
        problem = instance.problem or "dnsmasq runs, but ignores queries"
        return (
            problem,
            f"To force a restart of dnsmasq, run this command on host {host}: kill -KILL {pid}",
        )
    name = process_name(owner.text)
    restarts = [restart for restart in RestartLog(DIRECTORY).read() if restart.process == name]
    problem = (
        snapshot.last_pass.outcomes[owner.topology].failures.get(owner)
        or (restarts[-1].failure if restarts else "")
        or instance.problem
        or "dnsmasq has just been restarted"
    )
    return (
        problem,
        f"dnsmasq is restarted automatically. To find out why it exits, run on host {host}: {LOG_COMMAND}",
    )


def check_stored_settings(facts: HostFacts) -> Iterator[Fault]:
    """Warn of stored DHCP settings that dnsmasq cannot serve. Earlier releases accepted such settings."""
    for name, stored in sorted(facts.intent.items()):
        for issue in value_errors(stored.declared):
            entity = entity_of(stored.declared, issue.path)
            yield _fault(
                severity=Health.DEGRADED,
                reason=f"clients do not receive {path_text(issue.path)} as declared: {issue.message}",
                remedy=issue.remedy,
                topology=name,
                entity=entity,
                source=stored.source(entity),
                concern=concerning("setting", *issue.path),
            )


def check_updates(_: HealthSnapshot) -> Iterator[Fault]:
    """Warn if a dnsmasq process still runs a program or a library that an update has replaced."""
    for file in sorted({instance.find_replaced_file() for instance in list_instances(DIRECTORY)} - {""}):
        yield _fault(
            severity=Health.DEGRADED,
            reason=f"the update of {file} has not taken effect in the DHCP and DNS services",
            remedy=(
                "wait a minute, because the services restart as soon as the new program works. If this "
                "warning stays, finish or repeat the update, and check the program with: dnsmasq --version"
            ),
            concern=concerning("update", file),
        )


def _create(sources: HealthSources) -> FeatureHealth:
    return FeatureHealth(
        checks=(
            Check(partial(observe_dhcp, sources.loop), ("dhcp",), Needs.HOST, order=100),
            check_facts(check_stored_settings, order=160, is_continuous=False),
            check_on_request(check_updates),
        )
    )


def _declared_parts(stored: Stored, host: str) -> Iterator[tuple[PartKind, int]]:
    places = service_places(stored.topology, local_part(stored.topology, host, stored.home))
    yield "dhcp", len({place.network for place in places})


HOOKS = HealthHooks(_create, _declared_parts)
