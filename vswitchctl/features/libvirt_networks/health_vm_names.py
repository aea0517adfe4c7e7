"""Check that each VM name in a topology (`NETWORK/DOMAIN`) matches exactly one libvirt VM.

Only one host reports each result, to avoid duplicates.
"""

from collections.abc import Iterator
from functools import partial

from vswitchctl.diagnostics.health.check import HealthSnapshot
from vswitchctl.model.derived import ALL_SECTIONS, derived
from vswitchctl.model.entity_id import Section
from vswitchctl.model.faults import Fault
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.joined_nics import JoinedNic
from vswitchctl.model.views.health import Health
from vswitchctl.shell_words import shell_command
from vswitchctl.topology.resolved.references import VmReference, vm_references
from vswitchctl.topology.similar_names import list_some


def observe_names(snapshot: HealthSnapshot) -> Iterator[Fault]:
    """Report unknown or ambiguous VM names in the stored topologies."""
    for stored in snapshot.topologies:
        yield from _judged_names(stored, snapshot.host)


@derived(*ALL_SECTIONS, stored=("document", "joined_nics", "sources", "home"), versions=1)
def _judged_names(stored: Stored, host: str) -> tuple[Fault, ...]:
    return tuple(judge_names(stored, host))


def judge_names(stored: Stored, host: str) -> Iterator[Fault]:
    """Yield health results that say whether each VM name in a topology matches exactly one VM.

    If two VMs share a name, only the newer VM's host reports the conflict, because the older VM's host may be
    down.
    """
    topology = stored.topology.name
    for reference in vm_references(stored.declared, stored.joined_nics):
        holder = reference.member
        # Attach the health result to the VM's network, so that other tenants cannot see the result.
        view = partial(
            Fault,
            kind="vm-name",
            name=reference.name,
            topology=topology,
            entity=Section.NETWORKS.id(reference.network),
            source=stored.sources.get(reference.used_by[0]),
        )
        if holder is None:
            if host == min(stored.hosts, default=host):
                yield view(severity=Health.INACTIVE, reason=f"the name {reference.name} matches no VM yet")
        elif not reference.rivals:
            if host == holder.host:
                yield view(severity=Health.OK)
        elif any(rival.host == host for rival in reference.rivals):
            yield view(
                severity=Health.DEGRADED,
                reason=_clash_reason(reference, holder),
                remedy=_clash_remedy(reference, holder),
                cause=f"vm-name:{topology}/{reference.name}",
            )


def _clash_reason(reference: VmReference, holder: JoinedNic) -> str:
    rivals = list_some([_domain_text(rival) for rival in reference.rivals])
    return (
        f"{len(reference.rivals) + 1} domains have the name {reference.name}. vswitchctl uses the domain "
        f"that had the name first ({_domain_text(holder)}). References to the name do not apply to these "
        f"duplicates: {rivals}"
    )


def _clash_remedy(reference: VmReference, holder: JoinedNic) -> str:
    rival = reference.rivals[0]
    rename = shell_command("virsh domrename", rival.domain, "NEW_NAME")
    return (
        f"Shut down the duplicate domain and rename it on host {rival.host}: {rename}. "
        "If you want vswitchctl to use the duplicate instead, rename or undefine the original "
        f"domain on host {holder.host}."
    )


def _domain_text(member: JoinedNic) -> str:
    return f"domain {member.domain} on host {member.host}"
