"""Move the VM ports that libvirt creates to vswitchctl's bridges, and move them back.

libvirt creates an Open vSwitch port for each NIC with <virtualport type='openvswitch'>, and records its MAC
address in external_ids:attached-mac. Moving the port is safe: when the VM stops, libvirt finds and deletes
the port on any bridge.
"""

from collections.abc import Mapping
from typing import Any

from vswitchctl.drivers.ovsdb.port_qos import optional_value, row_owner
from vswitchctl.errors import Conflict
from vswitchctl.model.state.resources import OWNER_KEY, OvsPortSpec, VifMarks
from vswitchctl.runtime.differences import without_keys

# The keys that vswitchctl adds to the external_ids of a VM's interface (ovs-vswitchd.conf.db(5)). DOMAIN_KEY
# stores the VM's name in libvirt. FORMER_KEY stores the port's original bridge and VLAN, so that they can be
# restored.
DOMAIN_KEY = "vswitchctl-domain"
FORMER_KEY = "vswitchctl-former"


def vif_ids(marks: VifMarks) -> dict[str, str]:
    """Return the external_ids for the Interface row of a VM."""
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
    """Parse the VM's details in an Interface's external_ids. Return None if the interface has no VM."""
    if DOMAIN_KEY not in ids:
        return None
    iface_id = ids.get("iface-id", "")
    mac = ids.get("attached-mac", "")
    vm_id = ids.get("vm-id", "")
    return VifMarks(iface_id, mac, vm_id, ids[DOMAIN_KEY], ids.get(FORMER_KEY, ""))


def format_vlan_settings(row: Any) -> str:
    """Format a port's VLAN settings as text, such as 'tag=5 vlan_mode=access'. The text may be empty."""
    words = []
    if row.tag:
        words.append(f"tag={row.tag[0]}")
    if row.trunks:
        words.append(f"trunks={','.join(map(str, sorted(row.trunks)))}")
    if row.vlan_mode:
        words.append(f"vlan_mode={row.vlan_mode[0]}")
    return " ".join(words)


VLAN_MODES = ("access", "dot1q-tunnel", "native-tagged", "native-untagged", "trunk")
"""These are the valid values of Port.vlan_mode (ovs-vswitchd.conf.db(5))."""


def set_vif(ids: Mapping[str, str], spec: OvsPortSpec) -> dict[str, str]:
    """Return a copy of an Interface's external_ids with vswitchctl's keys added.

    The keys label the interface as managed by vswitchctl. If a VM is attached, they also identify the VM.
    """
    other_ids = {key: value for key, value in ids.items() if key not in (DOMAIN_KEY, FORMER_KEY)}
    return {**other_ids, OWNER_KEY: spec.owner.text, **(vif_ids(spec.vif) if spec.vif is not None else {})}


def adopt_libvirt_port(row: Any, spec: OvsPortSpec, bridge: Any, managed_bridge: Any) -> None:
    """Move a VM port that libvirt created to a bridge that vswitchctl manages.

    Raises Conflict if the port has an unexpected MAC address or unexpected VLAN settings.
    """
    row.verify("external_ids")
    macs = [interface.external_ids.get("attached-mac", "").lower() for interface in row.interfaces]
    if spec.vif is None or macs != [spec.vif.attached_mac]:
        raise Conflict(
            f"port '{row.name}' already exists and is not managed by vswitchctl",
            "delete the port, so that the daemon can create it again",
        )
    for column in ("tag", "trunks", "vlan_mode"):
        row.verify(column)
    _, _, former_vlan = spec.vif.former.partition(" ")  # For example, 'br0 tag=5'.
    if format_vlan_settings(row) != former_vlan:
        raise Conflict(
            f"the VLAN of port '{row.name}' changed while the daemon was taking over the port",
            "wait for the daemon to try again",
        )
    if bridge is not managed_bridge:
        bridge.delvalue("ports", row)
        managed_bridge.addvalue("ports", row)


def restore_libvirt_port(row: Any, bridge: Any, bridges: Mapping[str, Any]) -> Any:
    """Move a port that libvirt created back to its original bridge and VLAN. Return that bridge.

    Return None if the original bridge or the port's device does not exist. The caller must then delete the
    port.
    """
    (interface, *_) = row.interfaces
    # The value is the bridge's name followed by the VLAN settings, such as 'br0 tag=5'.
    name, *words = interface.external_ids.get(FORMER_KEY, "").split(" ")
    former_bridge = bridges.get(name)
    if former_bridge is None or optional_value(interface.error):
        return None
    for marked_row in (row, interface):
        managed_keys = (OWNER_KEY, DOMAIN_KEY, FORMER_KEY)
        marked_row.external_ids = without_keys(marked_row.external_ids, managed_keys)
    qos = optional_value(row.qos)
    if qos is not None and row_owner(qos) is not None:
        row.qos = []
    settings = {}
    for word in words:
        column, _, value = word.partition("=")
        settings[column] = value
    _set_vlan(row, settings)
    if former_bridge is not bridge:
        bridge.delvalue("ports", row)
        former_bridge.addvalue("ports", row)
    return former_bridge


def _set_vlan(row: Any, settings: Mapping[str, str]) -> None:
    """Restore a port's saved VLAN settings (tag, trunks and vlan_mode), and ignore invalid values."""
    tag = settings.get("tag", "")
    trunks = settings.get("trunks", "")
    mode = settings.get("vlan_mode", "")
    row.tag = [int(tag)] if tag.isdecimal() else []
    row.trunks = [int(number) for number in trunks.split(",") if number.isdecimal()]
    row.vlan_mode = [mode] if mode in VLAN_MODES else []
