"""Choose the keys of VPN clients that a restore brings back.

A key stays away if its topology no longer has it, or has been destroyed. A database that has never known the
topology, as after a total loss, cannot tell, so it gets all of its keys and the restore names them.
"""

import json
from collections.abc import Iterator
from typing import Any

from vswitchctl.drivers.processes.database_copy import Rows, elements
from vswitchctl.intent.topologies.tables import EXTRA_KEYS, HISTORY, NAMESPACE, TOPOLOGY
from vswitchctl.model.views.warnings import WarningView
from vswitchctl.topology.revoked_keys import describe_left_out, find_revoked
from vswitchctl.topology.similar_names import list_some

NEEDED_TABLES = (NAMESPACE.name, HISTORY)


def _list_clients(rows: Rows, topology: str) -> Iterator[tuple[str, str, dict[str, Any]]]:
    """Yield the UUID, the name and the extra keys of each client that has a key."""
    for parent in rows[TOPOLOGY.name].values():
        for _, uuid in elements(parent["namespaces"]) if parent["name"] == topology else ():
            row = rows[NAMESPACE.name][uuid]
            extra_keys = json.loads(row[EXTRA_KEYS] or "{}")
            if "key" in extra_keys:
                yield uuid, row["name"], extra_keys


class RestoredVpnKeys:
    """`rows` has the backup's table of namespaces without the removed keys, which `warnings` names."""

    def __init__(self, backup: Rows, current: Rows) -> None:
        self.rows = dict(backup[NAMESPACE.name])
        self.warnings: list[WarningView] = []
        known = {row["name"] for row in current[TOPOLOGY.name].values()}
        known.update(row["topology"] for row in current[HISTORY].values())
        for topology in sorted(row["name"] for row in backup[TOPOLOGY.name].values()):
            clients = list(_list_clients(backup, topology))
            past = {name: keys["key"] for _, name, keys in clients}
            if topology not in known:
                self.warnings += _describe_unchecked(topology, sorted(past))
                continue
            present = {name: keys["key"] for _, name, keys in _list_clients(current, topology)}
            revoked = find_revoked(past, present)
            for uuid, name, keys in clients:
                if name in revoked:
                    self.warnings.append(describe_left_out(topology, name, keys.pop("key")))
                    if revoked[name]:
                        keys["key"] = revoked[name]
                    text = json.dumps(keys, ensure_ascii=False, separators=(",", ":"))
                    self.rows[uuid] = self.rows[uuid] | {EXTRA_KEYS: text}


def _describe_unchecked(topology: str, clients: list[str]) -> Iterator[WarningView]:
    if clients:
        yield WarningView(
            code="vpn-keys-unchecked",
            message=f"the VPN clients of topology '{topology}' get their keys back, although this database "
            f"cannot know which were removed after the backup: {list_some(clients)}",
            remedy="Check them with 'vswitchctl vpn list' before you put the key of their hub back",
        )
