"""Hand the rows of a host's former names to its present name, after a rename or a restore on another machine.

The functions work on plain rows, because they run on a backup, or before the daemon connects to the database.
"""

from collections.abc import Collection, Iterator, Set
from dataclasses import dataclass, field
from typing import Any, Final

from vswitchctl.drivers.processes.database_copy import Rows, elements
from vswitchctl.intent.joined_nics.assignments import delete_rows
from vswitchctl.intent.joined_nics.reserved_nics import Nics
from vswitchctl.intent.topologies.row_diff import Operation
from vswitchctl.intent.topologies.tables import CLAIM, HOST, HOST_REPORT_TABLES, TOPOLOGY

NAME_TABLES: Final = HOST, TOPOLOGY.name, CLAIM.name
"""The tables that say on which hosts the topologies run."""


def machine_names(rows: Rows) -> set[str]:
    """Return the names under which a single machine has used a database, or no name if it has several hosts.

    Only the hosts of a cluster register an address.
    """
    hosts = rows[HOST].values()
    addresses = {row["address"] for row in hosts} - {""}
    if len(addresses) > 1:
        return set()
    return {row["name"] for row in hosts}


def hosts_of(topology: dict[str, Any]) -> set[str]:
    """Return the hosts on which the topology in a row of table Topology runs."""
    return set(elements(topology["on"]))


def listed_names(rows: Rows) -> set[str]:
    """Return the hosts that a topology lists under its `hosts` key. Only the user can change these."""
    names = set[str]()
    for row in rows[TOPOLOGY.name].values():
        if elements(row["hosts"]):
            names |= hosts_of(row)
    return names


def choose_name(rows: Rows, others: Set[str], name: str) -> str:
    """Return the name under which the topologies run: `name` if possible, or else one of `others`."""
    in_use = set[str]()
    for row in rows[TOPOLOGY.name].values():
        in_use |= hosts_of(row)
    # The names in topology files have priority, because they cannot be changed here.
    for used in (listed_names(rows), in_use):
        if name in used:
            return name
        if not used.isdisjoint(others):
            return min(used & others)
    return name


@dataclass
class Adoption:
    """The changed columns by (table, UUID), and the reasons why some topologies stay with a former name."""

    changes: dict[tuple[str, str], dict[str, Any]] = field(default_factory=dict)
    problems: list[str] = field(default_factory=list)

    def operations(self) -> Iterator[Operation]:
        for (table, uuid), columns in self.changes.items():
            yield {"op": "update", "table": table, "where": [["_uuid", "==", ["uuid", uuid]]], "row": columns}

    def applied_to(self, rows: Rows) -> Rows:
        changed = {**rows, **{table: dict(rows[table]) for table in NAME_TABLES}}
        for (table, uuid), columns in self.changes.items():
            changed[table][uuid] = rows[table][uuid] | columns
        return changed


def plan_adoption(rows: Rows, former: Collection[str], name: str) -> Adoption:
    """Move the topologies without a `hosts` key from the former names to `name`."""
    adoption = Adoption()
    claims = rows[CLAIM.name]
    topology_by_device = {row["device"]: row["topology"] for row in claims.values() if row["host"] == name}
    for uuid, row in sorted(rows[TOPOLOGY.name].items(), key=lambda item: str(item[1]["name"])):
        topology = row["name"]
        home = row["home"]
        hosts = hosts_of(row)
        if elements(row["hosts"]):
            listed = sorted(hosts.intersection(former))
            if name not in hosts and listed:
                adoption.problems.append(_explain_listed_host(topology, listed[0], name))
            if home in former:
                adoption.changes[TOPOLOGY.name, uuid] = {"home": name}
        elif home in former:
            device_by_claim = _claimed_devices(rows, row, home)
            devices = device_by_claim.values()
            rivals = {topology_by_device[device] for device in devices if device in topology_by_device}
            if rivals:
                adoption.problems.append(_explain_rival(topology, home, min(rivals)))
                continue
            # Record the devices, so that a later topology in this loop cannot take them too.
            topology_by_device |= dict.fromkeys(devices, topology)
            adoption.changes[TOPOLOGY.name, uuid] = {"home": name, "on": name}
            for claim_uuid in device_by_claim:
                adoption.changes[CLAIM.name, claim_uuid] = {"host": name}
    return adoption


def _claimed_devices(rows: Rows, topology: dict[str, Any], host: str) -> dict[str, str]:
    """Map the UUID of each claim that a topology has on `host` to the claimed device."""
    devices = {}
    for _, uuid in elements(topology["claims"]):  # A reference has the form ['uuid', UUID].
        claim = rows[CLAIM.name][uuid]
        if claim["host"] == host:
            devices[uuid] = claim["device"]
    return devices


def _explain_listed_host(topology: str, listed: str, name: str) -> str:
    return (
        f"topology '{topology}' does not run on this host, because it lists the host "
        f"'{listed}', and this host is called '{name}'. Replace the name in the topology file "
        f"and apply the file, or add 'host = {listed}' to the settings of a standalone host"
    )


def _explain_rival(topology: str, home: str, rival: str) -> str:
    return (
        f"topology '{topology}' does not run, because it was applied when this host was called "
        f"'{home}', and topology '{rival}' now has some of its devices or conntrack zones. "
        f"Apply the file of '{topology}' again, or destroy that topology"
    )


def retire_operations(rows: Rows, former: Collection[str]) -> Iterator[Operation]:
    """Delete the reports of the former names, and reserve the addresses of their VMs."""
    nics = Nics(rows)
    for table, column in HOST_REPORT_TABLES.items():
        yield from (delete_rows(table, **{column: host}) for host in sorted(former))
    yield from nics.reserve_for(former)
