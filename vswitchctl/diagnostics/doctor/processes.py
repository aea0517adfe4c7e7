"""Check the daemon and its listen addresses, the database and switch processes, and their supervisor."""

from collections.abc import Iterator
from functools import partial

from vswitchctl import config_file
from vswitchctl.diagnostics.health.causes import dhcp_cause
from vswitchctl.drivers.dnsmasq.instance import process_name
from vswitchctl.model.concerns import concerning
from vswitchctl.model.entity_id import Section
from vswitchctl.model.faults import Fault
from vswitchctl.model.state.host_facts import HostFacts
from vswitchctl.model.views.health import Health
from vswitchctl.settings import PREFIX


def find_faults(facts: HostFacts) -> Iterator[Fault]:
    """Report processes that crash or missed an update, a stopped supervisor, and unusable addresses."""
    yield from _check_daemon(facts)
    yield from _check_updates(facts)
    for name, (problem, log) in sorted(facts.restarts.items()):
        yield Fault(
            area="daemon",
            check=name,
            severity=Health.DOWN,
            reason=problem,
            remedy=f"find out why the process exits (it is restarted automatically): {log}",
            explained_by=tuple(_find_service_causes(facts, name)),
        )
    if facts.unsupervised:
        yield Fault(
            area="daemon",
            check="supervisor",
            severity=Health.DOWN,
            reason=(
                "the supervisor is not running, so the databases and Open vSwitch will not be restarted if "
                "they crash"
            ),
            remedy="start the supervisor: sudo vswitchctl up",
        )
    for setting, addresses in sorted(facts.absent.items()):
        yield Fault(
            area="daemon",
            check=setting,
            severity=Health.DOWN,
            reason=(
                f"this host does not have the address {addresses}, so the daemon cannot be reached at that "
                "address"
            ),
            remedy=(
                f"add the address to the host, or correct the setting '{setting}'. The setting is in "
                f"the file {config_file.FILE} or in the environment variable "
                f"{PREFIX + setting.upper()}. Then run: vswitchctl restart"
            ),
        )


def _check_daemon(facts: HostFacts) -> Iterator[Fault]:
    if facts.daemon:
        yield Fault(
            area="daemon",
            check="daemon",
            severity=Health.DOWN,
            reason=(
                f"{facts.daemon}. Two checks were skipped because the daemon is not available. The "
                "first checks libvirt. The second looks for flows and meters that other programs "
                "installed"
            ),
            remedy="start the daemon: sudo vswitchctl up",
        )
    else:
        yield Fault(area="daemon", check="daemon", severity=Health.OK, reason="the daemon replies")
    for check, reason in sorted(facts.unknown.items()):
        yield Fault(
            area="daemon",
            check=check,
            severity=Health.DEGRADED,
            reason=f"not checked: {reason}",
            remedy="run 'vswitchctl doctor' as root, and read the other errors and warnings",
            concern=concerning("unchecked"),
        )


def _find_service_causes(facts: HostFacts, process: str) -> Iterator[str]:
    """If a process is the dnsmasq of a network, yield the cause under which its service is reported."""
    for name, stored in facts.intent.items():
        for network in stored.topology.networks:
            if process == process_name(f"{name}/{Section.NETWORKS.id(network)}"):
                yield dhcp_cause(facts.host, name, network)


def _check_updates(facts: HostFacts) -> Iterator[Fault]:
    warning = partial(Fault, area="daemon", check="updates", severity=Health.DEGRADED)
    cluster = facts.database.cluster
    if cluster is not None and cluster.replaced_file:
        file = cluster.replaced_file
        yield warning(
            reason=f"the update of {file} has not taken effect in the server of the intent database",
            remedy=(
                "wait two minutes: the daemon restarts the server if the new program runs and the other "
                "members can keep the quorum. To restart the server in any case, together with a private "
                "Open vSwitch if the host has one, run: sudo vswitchctl down && sudo vswitchctl up"
            ),
            concern=concerning("database", file),
        )
    file = facts.switch.replaced_file
    if file:
        yield warning(
            reason=f"the update of {file} has not taken effect in the private Open vSwitch",
            remedy=(
                "restart Open vSwitch, which interrupts the traffic of this host: sudo vswitchctl down && "
                "sudo vswitchctl up"
            ),
            concern=concerning("switch", file),
        )
