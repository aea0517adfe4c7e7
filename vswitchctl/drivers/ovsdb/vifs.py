"""Ports of virtual machines (VIFs): mark them, adopt those that libvirt created, and give them back.

libvirt adds the port of an <interface> with <virtualport type='openvswitch'> to the bridge that the XML
names, with the guest's MAC in external_ids:attached-mac, and deletes it by name, wherever it is,
when the guest ends.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from vswitchctl.drivers.ovsdb.port_qos import mark, only
from vswitchctl.errors import Conflict
from vswitchctl.model.state.resources import OWNER_KEY, OvsPortSpec, VifMarks

DOMAIN_KEY, FORMER_KEY = "vswitchctl-domain", "vswitchctl-former"
"""external_ids of a virtual machine's Interface in addition to those of ovs-vswitchd.conf.db(5)."""


def vif_ids(marks: VifMarks) -> dict[str, str]:
    """external_ids of a virtual machine's Interface."""
    former = {FORMER_KEY: marks.former} if marks.former else {}
    return {
        "attached-mac": marks.attached_mac,
        "iface-id": marks.iface_id,
        "iface-status": "active",
        "vm-id": marks.vm_id,
        DOMAIN_KEY: marks.domain,
        **former,
    }


def parse_vif(ids: Mapping[str, str]) -> VifMarks | None:
    """The virtual machine's data in the external_ids of an owned Interface; None where it is not a VM's."""
    if DOMAIN_KEY not in ids:
        return None
    iface_id, mac, vm_id = (ids.get(key, "") for key in ("iface-id", "attached-mac", "vm-id"))
    return VifMarks(iface_id, mac, vm_id, ids[DOMAIN_KEY], ids.get(FORMER_KEY, ""))


def vlan_words(row: Any) -> str:
    """A Port's VLAN settings as text, 'tag=5 vlan_mode=access'; '' where it has none."""
    words = [f"tag={row.tag[0]}"] if row.tag else []
    words += [f"trunks={','.join(map(str, sorted(row.trunks)))}"] if row.trunks else []
    words += [f"vlan_mode={row.vlan_mode[0]}"] if row.vlan_mode else []
    return " ".join(words)


VLAN_MODES = ("access", "dot1q-tunnel", "native-tagged", "native-untagged", "trunk")
"""Port.vlan_mode: ovs-vswitchd.conf.db(5)."""


def set_vif(ids: Mapping[str, str], spec: OvsPortSpec) -> dict[str, str]:
    """external_ids of an Interface: existing ones, our mark, and the data of a virtual machine's port."""
    other_ids = {key: value for key, value in ids.items() if key not in (DOMAIN_KEY, FORMER_KEY)}
    return {**other_ids, OWNER_KEY: spec.owner.text, **(vif_ids(spec.vif) if spec.vif is not None else {})}


def adopt(row: Any, spec: OvsPortSpec, bridge: Any, ours: Any) -> None:
    """Move the Port that libvirt created for this NIC from `bridge` to `ours`. Raises Conflict for others."""
    row.verify("external_ids")
    macs = [interface.external_ids.get("attached-mac", "").lower() for interface in row.interfaces]
    if spec.vif is None or macs != [spec.vif.attached_mac]:
        raise Conflict(
            f"port '{row.name}' already exists and is not managed by vswitchctl",
            "delete the port, so that the daemon can create it again",
        )
    for column in ("tag", "trunks", "vlan_mode"):
        row.verify(column)
    if vlan_words(row) != spec.vif.former.partition(" ")[2]:
        raise Conflict(
            f"the VLAN of port '{row.name}' changed while the daemon was taking over the port",
            "wait for the daemon to try again",
        )
    if bridge is not ours:
        bridge.delvalue("ports", row)
        ours.addvalue("ports", row)


def give_back(row: Any, bridge: Any, bridges: Mapping[str, Any]) -> Any:
    """Restore a Port that libvirt created to its former bridge and VLAN; returns that bridge.

    None for a port to delete: libvirt did not create it, or its former bridge or its device is gone.
    """
    (interface, *_) = row.interfaces
    name, *words = interface.external_ids.get(FORMER_KEY, "").split(" ")
    former_bridge = bridges.get(name)
    if former_bridge is None or only(interface.error):
        return None
    for marked_row in (row, interface):
        ours = (OWNER_KEY, DOMAIN_KEY, FORMER_KEY)
        marked_row.external_ids = {
            key: value for key, value in marked_row.external_ids.items() if key not in ours
        }
    qos = only(row.qos)
    if qos is not None and mark(qos) is not None:
        row.qos = []
    _set_vlan(row, dict(word.partition("=")[::2] for word in words))
    if former_bridge is not bridge:
        bridge.delvalue("ports", row)
        former_bridge.addvalue("ports", row)
    return former_bridge


def _set_vlan(row: Any, words: Mapping[str, str]) -> None:
    """Restore VLAN settings from the text of `vlan_words`; invalid values are ignored."""
    tag, trunks, mode = (words.get(key, "") for key in ("tag", "trunks", "vlan_mode"))
    row.tag = [int(tag)] if tag.isdecimal() else []
    row.trunks = [int(number) for number in trunks.split(",") if number.isdecimal()]
    row.vlan_mode = [mode] if mode in VLAN_MODES else []
