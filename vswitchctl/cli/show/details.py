"""Print the details of an object: its fields, health, line in the topology file and related objects."""

from collections.abc import Iterator, Sequence
from typing import Any, Final, NamedTuple

lazy from rich.text import Text

from vswitchctl.cli.common.output import console, print_json, print_text
from vswitchctl.cli.show.catalog import CATALOG, ENTITIES
from vswitchctl.cli.show.cells import cell
from vswitchctl.cli.show.noun import topologies_of
from vswitchctl.cli.show.tables import health_of, json_of, print_objects
from vswitchctl.errors import UserError
from vswitchctl.model.entity_id import entity_id
from vswitchctl.runtime.differences import without_keys
from vswitchctl.shell_words import shell_command
lazy from vswitchctl.cli.show.site import Site

TITLES: Final = {
    "acls": "ACLs", "dhcp": "DHCP domain", "id": "ID", "mac": "MAC", "mtu": "MTU", "nat": "NAT",
    "nics": "NICs", "ofport": "OpenFlow port", "ovs_version": "Open vSwitch", "portgroup": "Port group",
    "portgroups": "Port groups", "qos": "QoS", "uri": "URI", "uuid": "UUID",
}  # fmt: skip
"""The display titles of fields and sections. Any name that is not listed here is simply capitalized."""

OMITTED_FIELDS: Final = frozenset({"entity", "time", "floating", "forwards"})
"""The fields that the text output omits, because they are internal or appear in a separate section."""

ENTITY_SECTIONS: Final = {"bridges": "nodes", "links": "links", "tenants": "tenants", "hosts": "hosts"}
"""The section of the topology file that declares each object type. For example, bridges are under `nodes`.

`show` uses this table to find the file and line of an object that has no `source` field.
"""

MAX_CHOICES: Final = 8


class Match(NamedTuple):
    """A search result: an object with the requested name, and its type (such as 'networks')."""

    plural: str
    view: Any


def print_matches(site: Site, name: str, matches: Sequence[Match], json: bool) -> None:
    """Print the details of every object that matches `name`.

    Raise UserError if JSON output is requested and several objects match.
    """
    if json and len(matches) > 1:
        commands = [_command_for(match) for match in matches[:MAX_CHOICES]]
        if len(matches) > MAX_CHOICES:
            commands.append(f"and {len(matches) - MAX_CHOICES} more")
        raise UserError(
            f"'{name}' matches {len(matches)} objects",
            f"run one of these commands: {', '.join(commands)}",
        )
    for position, match in enumerate(matches):
        if position:
            print_text("")
        if len(matches) > 1:
            print_text(f"--- match {position + 1} of {len(matches)} (command: {_command_for(match)})")
        if match.plural == "topologies":
            print_topology(site, match.view.name, json)
        elif json:
            print_json(_json_details(site, match))
        else:
            _print_details(site, match)


def print_topology(site: Site, name: str, json: bool) -> None:
    """Print a summary of a topology, followed by a table of the topology's objects."""
    detail = site.client.topology(name)
    noun = CATALOG["topologies"]
    if json:
        entities = [json_of(site, ENTITIES, entity, name) for entity in detail.entities]
        print_json({**dict(detail), "view": json_of(site, noun, detail.view), "entities": entities})
        return
    print_objects(site, noun, [detail.view])
    print_text("")
    if detail.entities:
        print_objects(site, ENTITIES, detail.entities, name)
    else:
        console(err=True).print("no entities")


def _command_for(match: Match) -> str:
    """Return a `vswitchctl show` command line that selects the given object unambiguously."""
    view = match.view
    name = getattr(view, "uuid", "") or CATALOG[match.plural].primary_name(view)
    prefix = f"{view.topology}/" if getattr(view, "topology", "") else ""
    is_per_host = match.plural in ("vms", "bridges", "ports", "links")
    host = view.host if is_per_host else ""
    return shell_command(f"vswitchctl show {match.plural}", f"{prefix}{name}", host=host)


def _related(site: Site, match: Match) -> Iterator[tuple[str, list[Any]]]:
    """Yield an object's related objects, grouped by type: for example, the routes of a router."""
    topology = getattr(match.view, "topology", None)
    for plural, belongs in CATALOG[match.plural].related.items():
        candidates = (view for view in CATALOG[plural].read(site) if topology in (None, view.topology))
        yield plural, [view for view in candidates if belongs(match.view, view)]


def _source(site: Site, match: Match) -> str | None:
    """Return the 'file:line' that declares an object. A VM or a host can be declared in several files."""
    view = match.view
    if hasattr(view, "source"):
        return view.source  # type: ignore[no-any-return]
    if match.plural == "vms":
        entities = {(nic.topology, nic.entity) for nic in view.nics if nic.topology}
    elif match.plural == "ports":
        entities = {(view.topology, view.entity)}
    elif match.plural in ENTITY_SECTIONS:
        # A host belongs to no topology, so search the topologies that it has applied.
        topologies = topologies_of(view) or list(getattr(view, "applied", {}))
        entities = {
            (topology, entity_id(ENTITY_SECTIONS[match.plural], view.name)) for topology in topologies
        }
    else:
        return None
    return _join_sources(site, entities)


def _join_sources(site: Site, entities: set[tuple[str, str]]) -> str | None:
    """List the distinct 'file:line' texts of the given (topology, entity ID) pairs."""
    sources = []
    for topology in sorted({topology for topology, _ in entities}):
        for entity in site.client.topology(topology).entities:
            if (topology, entity.entity) in entities and entity.source:
                sources.append(entity.source)
    return ", ".join(dict.fromkeys(sources)) or None


def _json_details(site: Site, match: Match) -> dict[str, object]:
    related = {
        plural: [json_of(site, CATALOG[plural], view) for view in views]
        for plural, views in _related(site, match)
    }
    fields = json_of(site, CATALOG[match.plural], match.view)
    return {**fields, "source": _source(site, match), "related": related}


def _print_details(site: Site, match: Match) -> None:
    related = {plural: views for plural, views in _related(site, match) if views}
    lines = [(f"{_title(name)}:", cell(value)) for name, value in _fields(site, match, related).items()]
    lines = [(title, text) for title, text in lines if text]
    width = max(len(title) for title, _ in lines) + 1
    terminal = console()
    for title, text in lines:
        terminal.print(Text.assemble((title.ljust(width), "bold"), text), soft_wrap=True)
    # Omit redundant columns: for example, the list of one router's routes needs no 'router' column.
    repeated = ("topology", CATALOG[match.plural].label) if hasattr(match.view, "topology") else ()
    for plural, views in related.items():
        print_text("")
        print_text(f"{_title(plural)}:")
        print_objects(site, CATALOG[plural], views, without=repeated)
    if match.plural == "acls" and not related.keys() & {"interfaces", "portgroups"}:
        print_text("")
        print_text("No interface or port group uses this ACL.")


def _fields(site: Site, match: Match, related: dict[str, list[Any]]) -> dict[str, object]:
    """Return the fields to print for an object, starting with its name and ending with its 'file:line'."""
    noun = CATALOG[match.plural]
    view = match.view
    fields: dict[str, object] = {"name": noun.primary_name(view), **dict(view)}
    if match.plural == "vms":
        del fields["domain"]
        fields |= {name: noun.cells[name](view) for name in ("state", "addresses", "status")}
    if match.plural == "routers":
        fields["active_hosts"] = noun.cells["active_hosts"](view)
    omitted = _omitted_fields(match.plural, related, is_vm=bool(fields.get("domain")))
    fields = without_keys(fields, omitted)
    health = health_of(site, noun, view)
    if health:
        fields |= {"health": health.health, "health_reason": health.reason, "remedy": health.remedy}
    return {**fields, "source": _source(site, match)}


def _omitted_fields(plural: str, related: dict[str, list[Any]], *, is_vm: bool) -> set[str]:
    """Return the fields that `_fields` drops. It adds `source` again at the end."""
    # A table of related objects replaces the field of the same name. However, a router's NAT address and
    # a network's subnets are printed in addition to their tables.
    replaced_by_tables = related.keys() - {"nat", "subnets"}
    omitted = {*OMITTED_FIELDS, *replaced_by_tables, "source"}
    if plural == "ports":
        omitted.remove("entity")  # This field shows which link or network a switch port belongs to.
    if not is_vm:
        omitted.add("joined")  # This field says whether a VM has joined without being in the topology file.
    return omitted


def _title(name: str) -> str:
    return TITLES.get(name) or name.replace("_", " ").capitalize()
