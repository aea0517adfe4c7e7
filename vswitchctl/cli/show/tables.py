"""Print the objects that `show` lists as a table or as JSON, and explain any problems that they have."""

from collections.abc import Iterator, Sequence
from operator import attrgetter
from typing import Any, Final

lazy from rich.text import Text

from vswitchctl.cli.common.output import console, print_rows, print_table, print_text, status_text
from vswitchctl.cli.show.cells import cell
lazy from vswitchctl.cli.show.noun import Noun
lazy from vswitchctl.cli.show.site import Site
lazy from vswitchctl.model.views.health import HealthView

MAX_NAMED: Final = 3
"""If more than this many objects are out of sync for the same reason, one line summarizes them all."""


def health_of(site: Site, noun: Noun, view: Any, topology: str = "") -> HealthView | None:
    """Return the health report for the object `view`, or None if there is no report.

    Pass `topology` if the object does not store the name of its topology.
    """
    if hasattr(view, "is_fault"):  # The object is itself a health report.
        return view  # type: ignore[no-any-return]
    if not noun.has_health:
        return None
    index = site.host_health if noun.label == "host" else site.health
    return index.health_of(view, topology)


def json_of(site: Site, noun: Noun, view: Any, topology: str = "") -> dict[str, object]:
    """Return the fields of an object as JSON data. Include the health if the object's type reports health."""
    fields: dict[str, object] = view.model_dump(mode="json")
    if not noun.has_health:
        return fields
    health = health_of(site, noun, view, topology)
    return {
        **fields,
        "health": None if health is None else health.health,
        "health_reason": "" if health is None else health.reason,
    }


def print_objects(
    site: Site, noun: Noun, views: Sequence[Any], topology: str = "", without: Sequence[str] = ()
) -> None:
    """Print a table of one or more objects, followed by their problems. `without` lists columns to omit."""
    if noun.print_list is not None:
        noun.print_list(views)
        return
    health = [health_of(site, noun, view, topology) for view in views]
    names = [name for name in noun.columns if name not in without]
    hosts = {getattr(view, "host", "") for view in views} - {""}
    if "host" not in names and len(hosts) > 1:
        names.insert(0, "host")
    optional = {"health", *noun.optional}
    columns = {}
    for name in names:
        if name == "health":
            cells = [cell(None if part is None else part.health) for part in health]
        else:
            value_of = noun.cells.get(name, attrgetter(name))
            cells = [cell(value_of(view)) for view in views]
        if name not in optional or any(cells):
            columns[name] = cells
    print_table([name.replace("_", " ").upper() for name in columns], zip(*columns.values(), strict=True))
    _print_status_reasons(views)
    _print_health_reasons(health)
    for note in dict.fromkeys(note for view in views for note in _notes(view)):
        print_text(note)


def _print_status_reasons(views: Sequence[Any]) -> None:
    """Print why objects are not in sync. A reason that many objects share is printed once."""
    labels_by_reason: dict[tuple[str, str], list[str]] = {}
    for view in views:
        for part in getattr(view, "nics", (view,)):  # A VM has a status for each of its NICs.
            if getattr(part, "status", None) and part.reason:
                label = getattr(part, "entity", None) or part.name
                labels_by_reason.setdefault((part.status, part.reason), []).append(label)
    rows = []
    for (status, reason), labels in labels_by_reason.items():
        is_summarized = len(labels) > MAX_NAMED
        named = labels[:1] if is_summarized else labels
        verb = f" and {len(labels) - 1} more are " if is_summarized else " is "
        for label in named:
            rows.append([Text.assemble((label, "bold"), verb, status_text(status), f": {reason}")])
    print_rows(rows)


def _print_health_reasons(health: Sequence[HealthView | None]) -> None:
    """Print why the listed objects are unhealthy, without repeating any reason."""
    faults = {(part.health, part.reason): None for part in health if part and part.is_fault and part.reason}
    for state, reason in faults:
        console().print(Text.assemble(status_text(state), f": {reason}"))


def _notes(view: Any) -> Iterator[str]:
    """Yield notes about an object to print below the table, such as a pending rollback."""
    if getattr(view, "confirm_by", None) is not None:
        yield (
            f"topology {view.name} will be rolled back at {view.confirm_by.astimezone():%H:%M:%S} "
            f"unless confirmed; to keep the change, run: vswitchctl confirm {view.name}"
        )
    if getattr(view, "problem", ""):
        yield f"{view.domain}: {view.problem}"
    if getattr(view, "state", "") == "waiting":
        yield f"the NAT entry is waiting until its target {view.target} matches a VM with an IPv4 address"
    if getattr(view, "lease", "") in ("not taken", "unknown"):
        yield f"{view.lease}: {view.lease_reason}"
