"""Decide what the arguments of `show` mean, and find the objects that they name."""

from collections.abc import Sequence
from ipaddress import ip_address
from operator import attrgetter
from typing import Any, Final

import typer

from vswitchctl.api_client.endpoint_lookup import match_interfaces
from vswitchctl.cli.common.output import console, print_json
from vswitchctl.cli.common.topology_argument import applied_names, is_file, may_be_file, topology_name
from vswitchctl.cli.show import suggestions
from vswitchctl.cli.show.catalog import CATALOG
from vswitchctl.cli.show.commands import COMMANDS, run_command
from vswitchctl.cli.show.details import Match, print_matches, print_topology
from vswitchctl.cli.show.nouns import NOUNS
from vswitchctl.cli.show.tables import json_of, print_objects
from vswitchctl.errors import NotFound, Unreachable, UserError
from vswitchctl.model.entity_id import Section, split_entity
from vswitchctl.shell_words import shell_word
lazy from vswitchctl.cli.show.site import Site
lazy from vswitchctl.topology.addresses.ranges import Span

LISTED_AS: Final = {"acls": "rules", "addresses": "subnets"}
"""This table makes `show acls` list the ACL rules, and `show addresses` list the subnets."""

EMPTY_LISTS: Final = {"health": "parts", "nat": "NAT", "vms": "VMs", "acls": "ACLs"}
"""The word to print in the message for an empty list. For example, `show vms` prints 'no VMs'."""

_OF_ENDPOINTS: Final = ("vms", "nodes", "interfaces", "addresses", "leases", "nat")
"""The object types that any name of an endpoint can select."""

_MAIN_TYPES: Final = (
    "topologies",
    "hosts",
    "tenants",
    "networks",
    "routers",
    "acls",
    "groups",
    "qos",
    "nodes",
)

SEARCH_ORDER: Final = (
    _MAIN_TYPES,
    ("vms",),
    ("interfaces", "portgroups"),
    ("ports", "links"),
)
"""The object types that `show NAME` searches, grouped by priority.

The search stops after the first group that contains an object with that name.
"""


def show_objects(ctx: typer.Context, site: Site, word: str, name: str | None, json: bool) -> None:
    """Run `show WORD [NAME]`. The word is an object type, an object name, an IP address or a file."""
    plural = NOUNS.get(word)
    if plural is None:
        _show_without_noun(ctx, site, word, name, json)
    elif _has_own_command(plural, name):
        run_command(ctx, plural, name, site.topology, json)
    elif name is None:
        _show_list(site, plural, json)
    elif plural == "topologies" and not _is_list_verb(site, name):
        print_topology(site, topology_name(site.client, name), json)
    else:
        _show_named(ctx, site, plural, name, json)


def _has_own_command(plural: str, name: str | None) -> bool:
    """Check whether another command shows the type. For a type in CATALOG, it shows only the list."""
    return plural in COMMANDS and (name is None or plural not in CATALOG)


def _is_list_verb(site: Site, word: str) -> bool:
    """Check whether the word after `show topologies` is the verb "list" and not a topology's name."""
    return word == "list" and word not in applied_names(site.client)


def _show_list(site: Site, plural: str, json: bool) -> None:
    listed = LISTED_AS.get(plural, plural)
    _print_list(site, listed, CATALOG[listed].read(site), json, EMPTY_LISTS.get(plural, plural))


def _print_list(site: Site, plural: str, views: Sequence[Any], json: bool, description: str) -> None:
    noun = CATALOG[plural]
    if json:
        print_json([json_of(site, noun, view) for view in views])
    elif views:
        print_objects(site, noun, views)
    else:
        console(err=True).print(f"no {description}")


def _show_named(ctx: typer.Context, site: Site, plural: str, name: str, json: bool) -> None:
    noun = CATALOG[plural]
    views = noun.read(site)
    selected = noun.select(views, name)
    if noun.is_table:
        selected = selected or _rows_with_address(views, name)
        if selected:
            _print_list(site, plural, selected, json, plural)
            return
    matches = [Match(plural, view) for view in selected]
    # If a VM is not found, for example because its host is down, look for its declaration in the topology.
    if plural == "vms" and not matches:
        matches = [match for match in _search(site, "nodes", name) if match.view.kind == "vm"]
    if matches:
        print_matches(site, name, matches, json)
    elif noun.parent and _has_parent(site, noun.parent, views, name):
        rows = _rows_of_parent(views, noun.parent, name)
        _print_list(site, plural, rows, json, f"{EMPTY_LISTS.get(plural, plural)} for '{name}'")
    # `show TYPE list` lists all objects, unless one of them is named "list".
    elif name == "list":
        show_objects(ctx, site, plural, None, json)
    elif selected := _select_by_endpoint(site, plural, views, name):
        if noun.is_table:
            _print_list(site, plural, selected, json, plural)
        else:
            print_matches(site, name, [Match(plural, view) for view in selected], json)
    else:
        raise _not_found_error(site, plural, views, name)


def _select_by_endpoint(site: Site, plural: str, views: Sequence[Any], text: str) -> list[Any]:
    """Return the objects of the endpoint that the daemon finds for a text, such as a MAC address."""
    selected: list[Any] = []
    for interface in match_interfaces(site.client, text, site.topology) if plural in _OF_ENDPOINTS else ():
        for name in filter(None, (interface.name, interface.node, interface.domain)):
            if found := CATALOG[plural].select(views, f"{interface.topology}/{name}"):
                selected += (view for view in found if view not in selected)
                break
    return selected


def _not_found_error(site: Site, plural: str, views: Sequence[Any], name: str) -> NotFound:
    """Return the error for a name that matches none of `views`, with the most likely remedy."""
    noun = CATALOG[plural]
    belongs_to_topologies = plural != "tokens"
    if belongs_to_topologies and (name in applied_names(site.client) or is_file(name)):
        remedy = f"to select a topology, run: vswitchctl show {plural} --topology {shell_word(name)}"
    elif noun.is_table and _is_address(name):
        remedy = f"to list all rows, run: vswitchctl show {plural}"
    else:
        remedy = suggestions.remedy_for_name(noun, views, name)
    problem = noun.no_match.format(name) or f"there is no {noun.label} named '{name}'"
    return NotFound(problem + suggestions.missing_hosts_text(site), remedy)


def _rows_with_address(views: Sequence[Any], text: str) -> list[Any]:
    """Return the table rows that match the IP address `text`, either exactly or by address range."""
    if not _is_address(text):
        return []
    span = Span.of(text)
    return [view for view in views if getattr(view, "address", "") and Span.of(view.address).covers(span)]


def _has_parent(site: Site, parent: str, views: Sequence[Any], name: str) -> bool:
    """Check whether the parent exists. It may lack rows, as a router without NAT does in `show nat r1`."""
    return bool(_rows_of_parent(views, parent, name) or _search(site, NOUNS[parent], name))


def _rows_of_parent(views: Sequence[Any], parent: str, name: str) -> list[Any]:
    parent_of = attrgetter(parent)
    return [view for view in views if name in (parent_of(view), f"{view.topology}/{parent_of(view)}")]


def _show_without_noun(ctx: typer.Context, site: Site, word: str, name: str | None, json: bool) -> None:
    """Handle a first word that is not an object type, such as a name, an address or a file."""
    if name is None and _show_if_found(ctx, site, word, json):
        return
    if word.lower() in NOUNS:
        show_objects(ctx, site, word.lower(), name, json)
    elif name is not None:
        raise suggestions.unknown_noun(word, name)
    else:
        raise suggestions.unknown_word(word, _names_to_suggest(site))


def _show_if_found(ctx: typer.Context, site: Site, word: str, json: bool) -> bool:
    """Show the address, objects or topology file that `word` names. Return False if it names none."""
    if _is_address(word):
        _show_named(ctx, site, "addresses", word, json)
        return True
    try:
        matches = _search_all(site, word)
    except Unreachable:
        # A misspelled object type can be reported even without the daemon.
        if suggestions.similar_noun(word) is None:
            raise
        raise suggestions.unknown_noun(word, name=None) from None
    if matches:
        print_matches(site, word, matches, json)
        return True
    # An address with its prefix length looks like a path.
    interfaces = () if is_file(word) else match_interfaces(site.client, word, site.topology)
    if is_file(word) or (may_be_file(word) and "." in word and not interfaces):
        print_topology(site, topology_name(site.client, word), json)
        return True
    matches = _search_all(site, f"{interfaces[0].topology}/{interfaces[0].node}") if interfaces else []
    if matches:
        print_matches(site, word, matches, json)
    return bool(matches)


def _names_to_suggest(site: Site) -> list[str]:
    """Return the names of the main objects and the VMs, but not of interfaces, ports and links."""
    names: list[str] = []
    for plural in (*_MAIN_TYPES, "vms"):
        for view in _read_if_available(site, plural):
            names += CATALOG[plural].all_names(view)
    return names


def _search_all(site: Site, name: str) -> list[Match]:
    """Search all object types for objects with the given name."""
    for group in SEARCH_ORDER:
        matches = [match for plural in group for match in _search(site, plural, name)]
        if matches:
            return _prefer_libvirt_vms(site, name, matches)
    return []


def _prefer_libvirt_vms(site: Site, name: str, matches: list[Match]) -> list[Match]:
    """Replace each VM node in `matches` with libvirt's more detailed view of that VM, if there is one."""
    if not any(match.plural == "nodes" and match.view.kind == "vm" for match in matches):
        return matches
    vms = _search(site, "vms", name)
    vm_nodes = _nodes_of_vms(vms)
    others = [
        match
        for match in matches
        if match.plural != "nodes" or (match.view.topology, match.view.name) not in vm_nodes
    ]
    return [*others, *vms]


def _nodes_of_vms(vms: Sequence[Match]) -> set[tuple[str, str]]:
    """Return the topology and the name of each node to which a NIC of the VMs belongs."""
    nodes = set[tuple[str, str]]()
    for vm in vms:
        for nic in vm.view.nics:
            if Section.INTERFACES.has(nic.entity):
                nodes.add((nic.topology, split_entity(nic.entity).node))
            elif Section.NODES.has(nic.entity):  # A refused NIC has no interface.
                nodes.add((nic.topology, Section.NODES.name_of(nic.entity)))
    return nodes


def _search(site: Site, plural: str, name: str) -> list[Match]:
    return [Match(plural, view) for view in CATALOG[plural].select(_read_if_available(site, plural), name)]


def _read_if_available(site: Site, plural: str) -> Sequence[Any]:
    """Return all objects of one type, ignoring expected failures to list them.

    A tenant is not allowed to list hosts or bridges, and a host without libvirt cannot list VMs. In these
    cases, the result is empty.
    """
    try:
        return CATALOG[plural].read(site)
    except (UserError, Unreachable) as error:
        if plural == "vms" or (plural in ("hosts", "bridges") and isinstance(error, UserError)):
            return ()
        raise


def _is_address(text: str) -> bool:
    try:
        ip_address(text)
    except ValueError:
        return False
    return True
