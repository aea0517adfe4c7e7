"""Report a hub that cannot serve its clients, and a TUN device that has lost its program."""

from collections.abc import Iterator
from contextlib import suppress
from functools import partial

from vswitchctl.diagnostics.health.check import Check, HealthSnapshot, is_applied
from vswitchctl.diagnostics.health.feature_hooks import FeatureHealth, HealthHooks, HealthSources
from vswitchctl.drivers.netlink.tuns import has_program
from vswitchctl.drivers.netlink.wireguard.hub import find_device
from vswitchctl.errors import UserError
from vswitchctl.features.vpn.hub_keys import HubKeys
from vswitchctl.model.entity_id import Section
from vswitchctl.model.faults import Fault
from vswitchctl.model.health_parts import PartKind
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.views.health import Health
from vswitchctl.shell_words import shell_command
from vswitchctl.topology.queries.vpn import Hub, hubs_on


def observe(sources: HealthSources, snapshot: HealthSnapshot) -> Iterator[Fault]:
    for stored in snapshot.topologies:
        for hub in hubs_on(stored, snapshot.host):
            if is_applied(hub.topology, snapshot.intent, snapshot.last_pass):
                yield _judge_hub(stored, hub, HubKeys(sources.settings().state_dir))
    yield from _observe_tuns(snapshot)


def _judge_hub(stored: Stored, hub: Hub, keys: HubKeys) -> Fault:
    entity = Section.TENANTS.id(hub.tenant)
    fault = partial(
        Fault,
        kind="vpn",
        name=hub.tenant,
        topology=hub.topology,
        entity=entity,
        source=stored.sources.get(entity),
    )
    is_running = find_device(hub.name) is not None
    cause = f"vpn:{hub.topology}/{hub.tenant}"
    try:
        keys.read(hub.topology, hub.tenant)
    except UserError as error:
        effect = "no client can connect after the next reboot" if is_running else "no client can connect"
        severity = Health.DEGRADED if is_running else Health.DOWN
        reason = f"{error.message}, so {effect}"
        return fault(
            severity=severity, reason=reason, remedy=error.remedy, cause=cause, code="wireguard-failed"
        )
    if not is_running:  # The status of the tenant has the reason.
        return fault(severity=Health.UNCHECKED, reason="its WireGuard device does not exist yet")
    return fault(severity=Health.OK)


def _observe_tuns(snapshot: HealthSnapshot) -> Iterator[Fault]:
    """Skip a device that no program has ever opened, because its node may serve only as a router."""
    for node, tun in snapshot.last_pass.desired.netlink.tuns.items():
        is_open = None
        with suppress(OSError):  # The status of the node reports a missing device.
            is_open = has_program(node, tun.name)
        fault = partial(Fault, kind="vpn", name=node, topology=tun.owner.topology, entity=tun.owner.entity)
        if is_open:
            yield fault(severity=Health.OK)
        elif is_open is not None:
            yield fault(
                severity=Health.DOWN,
                reason=f"the program behind device {tun.name} of node {node} has ended or closed it",
                remedy=f"start it again, as in: {shell_command('vswitchctl exec', node)} PROGRAM",
                cause=f"tun:{tun.owner.topology}/{node}",
            )


def _declared_parts(stored: Stored, host: str) -> Iterator[tuple[PartKind, int]]:
    yield "vpn", len(hubs_on(stored, host))


HOOKS = HealthHooks(
    lambda sources: FeatureHealth((Check(partial(observe, sources), ("vpn",), order=66),)), _declared_parts
)
