"""Show what `db restore` does to each topology, with the plans that `rollback` and `destroy` would show.

The text goes to standard error with the other warnings, so that standard output has only the result.
"""

from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

from vswitchctl.api_client.client import Client
from vswitchctl.changes.older_hosts import refuse_new_keys
from vswitchctl.cli.common.output import print_lines, warning_line
from vswitchctl.cli.plan import show_plan
from vswitchctl.errors import Conflict, VswitchctlError
from vswitchctl.intent.copies.copied_topologies import CopiedTopologies
from vswitchctl.intent.topologies.allocation import claims
from vswitchctl.model.document.placement import HOME
from vswitchctl.model.state.hosts import StoredHost
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.views.plan import PlanView
from vswitchctl.model.views.topology import TopologyDocument
from vswitchctl.topology.similar_names import list_some

INAPPLICABLE_WARNINGS: Final = frozenset(("unconfirmed", "tokens-revoked"))
"""These warnings of a plan do not hold for a restore, which also replaces the confirmations and tokens."""


def refuse_unreadable(restored: CopiedTopologies, hosts: Mapping[str, StoredHost]) -> None:
    """Raise Conflict if a host is too old for a topology of the backup. This check needs no daemon."""
    for stored in _decode_intact(restored, restored.names):
        try:
            refuse_new_keys(stored.topology, hosts)
        except Conflict as error:
            raise _refusal(stored.topology.name, error.message, error.remedy) from error


def show_restore_plans(
    socket: Path, current: CopiedTopologies, restored: CopiedTopologies, *, verbose: bool, force: bool
) -> None:
    """Print the plan of each topology, or a warning if the daemon at `socket` cannot make it.

    Raises Conflict if a host would refuse the same change from `apply`, unless `force` is set.
    """
    with Client(socket) as client:
        for name in sorted(current.names | restored.names):
            try:
                _show_topology(client, name, current, restored, verbose)
            except Conflict as error:
                if not force and not _takes_from_another(name, current, restored):
                    remedy = ". ".join(filter(None, (error.remedy, "To restore it anyway, add --force")))
                    raise _refusal(name, error.message, remedy) from error
                _warn_of_unknown_effect(name, error.message)
            except VswitchctlError as error:
                _warn_of_unknown_effect(name, error.message)
            except Exception as error:  # noqa: BLE001  # Damaged rows must not prevent their own repair.
                _warn_of_unknown_effect(name, repr(error))


def _refusal(name: str, reason: str, remedy: str) -> Conflict:
    return Conflict(
        f"nothing was restored, because topology '{name}' of the backup is refused: {reason}", remedy
    )


def _takes_from_another(name: str, current: CopiedTopologies, restored: CopiedTopologies) -> bool:
    """Check whether the restore passes a device or a name from one topology to another.

    A plan changes only one topology, so it takes that for a conflict.
    """
    held = _resources(current, current.names - {name})
    kept = _resources(restored, restored.names - {name})
    return bool(_resources(restored, restored.names & {name}) & (held - kept))


def _resources(topologies: CopiedTopologies, names: Iterable[str]) -> set[tuple[str, str]]:
    """Return the host and the name of everything that these topologies need for themselves."""
    resources = set()
    for stored in _decode_intact(topologies, names):
        for host, resource, _entity in claims(stored.topology, vnis=stored.vnis):
            resources.add((stored.home if host == HOME else host, resource))
    return resources


def _decode_intact(topologies: CopiedTopologies, names: Iterable[str]) -> list[Stored]:
    """Leave out the damaged topologies, of which `show_restore_plans` warns."""
    intact = []
    for name in sorted(names):
        with suppress(Exception):
            intact.append(topologies.decode(name))
    return intact


def _warn_of_unknown_effect(name: str, reason: str) -> None:
    warning_line(
        f"the effect of the restore on topology '{name}' is unknown, so it may cut connections or allow "
        f"other traffic. No plan could be made: {reason}"
    )


def _show_topology(
    client: Client, name: str, current: CopiedTopologies, restored: CopiedTopologies, verbose: bool
) -> None:
    if name not in restored.names:
        print_lines([f"Topology '{name}' is not in the backup:"], err=True)
        _show(client.plan_destroy(name), verbose)
        return
    after = restored.decode(name)
    if name not in current.names:
        print_lines([f"Topology '{name}' is only in the backup:"], err=True)
        _show(_plan(client, after), verbose)
        return
    before = current.decode(name)
    if before.topology == after.topology:
        print_lines([f"Topology '{name}' is declared in the backup as it is now."], err=True)
    else:
        print_lines([f"Topology '{name}' differs in the backup:"], err=True)
        _show(_plan(client, after), verbose)
    for warning in _unplanned_effects(before, after):
        warning_line(warning)


def _plan(client: Client, stored: Stored) -> PlanView:
    return client.one("POST", "/topologies:plan", PlanView, _as_document(stored), from_backup=True)


def _as_document(stored: Stored) -> TopologyDocument:
    """Return the document in the form in which the history returns it, which leaves the defaults unset."""
    document = TopologyDocument(topology=stored.declared, sources=dict(stored.sources), exact=True)
    return TopologyDocument.model_validate_json(document.model_dump_json(exclude_defaults=True))


def _show(plan: PlanView, verbose: bool) -> None:
    warnings = tuple(entry for entry in plan.warning_details if entry.code not in INAPPLICABLE_WARNINGS)
    show_plan(plan.model_copy(update={"warning_details": warnings}), err=True, verbose=verbose)


def _unplanned_effects(before: Stored, after: Stored) -> Iterator[str]:
    """Describe what a plan misses, because it keeps the present host and numbers, and a restore does not."""
    name = after.topology.name
    if before.home != after.home and not after.topology.hosts:
        yield (
            f"the restore assigns topology '{name}' to host '{after.home}' instead of '{before.home}'. "
            "If the topology moves, all its connections are cut"
        )
    numbers = {
        "VLAN tag": (before.tags, after.tags),
        "VNI": (before.vnis, after.vnis),
        "conntrack zone": (before.zones, after.zones),
    }
    for noun, (old, new) in numbers.items():
        holders = sorted(holder for holder in old.keys() & new.keys() if old[holder] != new[holder])
        if holders:
            yield (
                f"the restore changes the {noun} of {list_some(holders)} in topology '{name}', which may "
                "pause traffic or cut open connections"
            )
