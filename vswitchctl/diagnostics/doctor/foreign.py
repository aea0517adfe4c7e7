"""Report objects that other programs created, such as ports, mirrors and flows.

vswitchctl never changes these objects.
"""

from collections.abc import Iterator
from functools import partial
from typing import NamedTuple

from vswitchctl.model.concerns import concerning
from vswitchctl.model.faults import Fault
from vswitchctl.model.state.host_facts import HostFacts, MirrorFact
from vswitchctl.model.views.health import Health
from vswitchctl.runtime.plurals import counted
from vswitchctl.shell_words import shell_word

_fault = partial(Fault, area="foreign", severity=Health.DEGRADED)


class _Effect(NamedTuple):
    description: str
    is_harmful: bool


def find_faults(facts: HostFacts) -> Iterator[Fault]:
    problems = [
        *_check_ports_and_qos(facts),
        *_check_mirrors(facts),
        *_check_flows_and_meters(facts),
        *_check_tc_filters(facts),
    ]
    yield from problems
    if not problems and "foreign objects" not in facts.unknown:
        yield Fault(
            area="foreign",
            check="objects",
            severity=Health.OK,
            reason="no other program has added objects to the bridges that vswitchctl manages",
        )


def _check_ports_and_qos(facts: HostFacts) -> Iterator[Fault]:
    for foreign in facts.foreign.objects:
        if foreign.kind == "port":
            yield _fault(
                check="ports",
                reason=f"port {foreign.name} on bridge {foreign.detail} is not managed by vswitchctl",
                remedy=f"if you do not need the port, run: ovs-vsctl del-port {shell_word(foreign.name)}",
                concern=concerning("port", foreign.name, foreign.detail),
            )
        elif foreign.kind == "sflow":
            yield _fault(
                check="sFlow",
                reason=f"bridge {foreign.name} has sFlow settings that vswitchctl did not create",
                remedy="if you do not need these settings, run: "
                f"ovs-vsctl clear Bridge {shell_word(foreign.name)} sflow",
                concern=concerning("bridge", foreign.name),
            )
        elif foreign.kind == "qos":
            yield _fault(
                check="QoS",
                reason=(
                    f"port {foreign.name} has a QoS record that vswitchctl did not create: {foreign.detail}"
                ),
                remedy="if you do not need that QoS record, run: "
                f"ovs-vsctl clear Port {shell_word(foreign.name)} qos",
                concern=concerning("port", foreign.name),
            )


def _check_mirrors(facts: HostFacts) -> Iterator[Fault]:
    for mirror in sorted(facts.switch.mirrors, key=lambda mirror: (mirror.bridge, mirror.name, mirror.uuid)):
        effect = _mirror_effect(mirror)
        owner = mirror.output_owner
        stored = facts.intent.get(owner.topology) if owner else None
        yield _fault(
            check="mirrors",
            severity=Health.DOWN if effect.is_harmful else Health.DEGRADED,
            reason=effect.description,
            # Purge the datapath flows, or Open vSwitch 3.1 keeps using the deleted mirror.
            remedy="remove the mirror and the cached datapath flows: "
            f"ovs-vsctl remove Bridge {shell_word(mirror.bridge)} mirrors {mirror.uuid} && "
            "ovs-appctl revalidator/purge",
            topology=owner.topology if owner else "",
            entity=owner.entity if owner else "",
            source=stored.source(owner.entity) if stored and owner else None,
            concern=concerning(
                "mirror", mirror.uuid, mirror.output_port, mirror.output_vlan, extent=mirror.selects_packets
            ),
        )


def _mirror_effect(mirror: MirrorFact) -> _Effect:
    """Return a description of a port mirror's effect, and whether that effect is harmful.

    A mirror's output port loses its normal traffic. An output VLAN leaks packets to all vswitchctl ports,
    because they are trunks. See "Mirror" in ovs-vswitchd.conf.db(5).
    """
    label = f"'{mirror.name}'" if mirror.name else mirror.uuid
    name = f"{label} on bridge {mirror.bridge}"
    if mirror.output_owner is not None:
        port = f"{mirror.output_port} ({mirror.output_owner.entity})"
        sentences = [
            (
                f"the mirror {name}, which vswitchctl did not create, uses port {port} as its output "
                "port. Open vSwitch drops every packet that arrives on the output port of a mirror"
            )
        ]
        if mirror.selects_packets:
            sentences.append(
                "The output port also receives copies of packets that tenant isolation or ACLs would block"
            )
        return _Effect(". ".join(sentences), is_harmful=True)
    if not mirror.output_port and mirror.output_vlan is None:
        text = f"the foreign mirror {name} has no output port on that bridge, so it has no effect"
        return _Effect(text, is_harmful=False)
    output = f"port {mirror.output_port}" if mirror.output_port else f"VLAN {mirror.output_vlan}"
    if not mirror.selects_packets:
        text = (
            f"another program created the mirror {name}. The mirror outputs to {output}, but selects no "
            "packets"
        )
        return _Effect(text, is_harmful=False)
    if mirror.output_vlan is not None and mirror.bridge_has_our_ports:
        text = (
            f"another program created the mirror {name}, which floods copies of packets to {output}. Every "
            "port of the bridge receives these copies, because tenant isolation and ACLs do not apply to "
            "them"
        )
        return _Effect(text, is_harmful=True)
    text = f"another program created the mirror {name}, which copies packets to {output}"
    return _Effect(text, is_harmful=False)


def _check_flows_and_meters(facts: HostFacts) -> Iterator[Fault]:
    for bridge, count in sorted(facts.foreign.flows.items()):
        if count:
            yield _fault(
                check="flows",
                reason=(
                    f"bridge {bridge} has {counted(count, 'flow')} from other programs, which may "
                    "bypass the flows of vswitchctl"
                ),
                remedy=(
                    f"run 'vswitchctl flows {bridge}', and look for flows that do not belong to a topology"
                ),
                concern=concerning("bridge", bridge, extent=count),
            )
    for bridge, count in sorted(facts.foreign.meters.items()):
        if count:
            yield _fault(
                check="meters",
                reason=f"bridge {bridge} has {counted(count, 'meter')} from other programs",
                remedy=f"to list the meters, run: vswitchctl meters {bridge}",
                concern=concerning("bridge", bridge, extent=count),
            )


def _check_tc_filters(facts: HostFacts) -> Iterator[Fault]:
    for device in sorted(facts.foreign.filtered):
        yield _fault(
            check="tc",
            reason=(
                f"device {device} has tc ingress filters, which process packets before Open vSwitch "
                "receives them"
            ),
            remedy=f"to list the filters, run: tc filter show dev {shell_word(device)} ingress",
            concern=concerning("device", device),
        )
