"""Define which columns of the Open vSwitch database the daemon replicates."""

from typing import Any, Final

_STRING: Final = {"type": "string"}
_OPTIONAL_STRING: Final = {"type": {"key": "string", "min": 0, "max": 1}}
_QUEUE_NUMBER: Final = {"type": "integer", "minInteger": 0, "maxInteger": 4294967295}
_STRING_MAP: Final = {"type": {"key": "string", "value": "string", "min": 0, "max": "unlimited"}}


def _set(key: object, min_size: int = 0, max_size: int | str = "unlimited") -> dict[str, Any]:
    return {"type": {"key": key, "min": min_size, "max": max_size}}


def _references(table: str, min_size: int = 0, max_size: int | str = "unlimited") -> dict[str, Any]:
    return _set({"type": "uuid", "refTable": table}, min_size, max_size)


def _map(key: object, value: object) -> dict[str, Any]:
    return {"type": {"key": key, "value": value, "min": 0, "max": "unlimited"}}


def _columns_of_type(kind: dict[str, Any], *columns: str) -> dict[str, Any]:
    return dict.fromkeys(columns, kind)


SCHEMA: Final[dict[str, Any]] = {
    "name": "Open_vSwitch",
    "tables": {
        "Open_vSwitch": {
            "bridges": _references("Bridge"),
            **_columns_of_type({"type": "integer"}, "next_cfg", "cur_cfg"),
            "datapath_types": _set("string"),
            "ovs_version": _OPTIONAL_STRING,
        },
        "Bridge": {
            **_columns_of_type(_STRING, "name", "datapath_type"),
            **_columns_of_type(_OPTIONAL_STRING, "datapath_id", "fail_mode"),
            "controller": _references("Controller"),
            "sflow": _references("sFlow", max_size=1),
            "protocols": _set("string"),
            **_columns_of_type({"type": "boolean"}, "stp_enable", "rstp_enable", "mcast_snooping_enable"),
            **_columns_of_type(_STRING_MAP, "other_config", "external_ids"),
            "ports": _references("Port"),
        },
        "Controller": {
            "target": _STRING,
            "max_backoff": _set("integer", max_size=1),
            "external_ids": _STRING_MAP,
        },
        "Port": {
            "name": _STRING,
            "interfaces": _references("Interface", min_size=1),
            "tag": _set("integer", max_size=1),
            "trunks": _set("integer", max_size=4096),
            **_columns_of_type(_OPTIONAL_STRING, "vlan_mode", "bond_mode", "lacp", "bond_active_slave"),
            "qos": _references("QoS", max_size=1),
            **_columns_of_type(_STRING_MAP, "other_config", "external_ids"),
        },
        "sFlow": {
            "agent": _OPTIONAL_STRING,
            "targets": _set("string", min_size=1),
            **_columns_of_type(_set("integer", max_size=1), "sampling", "polling", "header"),
            "external_ids": _STRING_MAP,
        },
        "QoS": {
            "type": _STRING,
            "queues": _map(_QUEUE_NUMBER, {"type": "uuid", "refTable": "Queue"}),
            **_columns_of_type(_STRING_MAP, "other_config", "external_ids"),
        },
        "Queue": _columns_of_type(_STRING_MAP, "other_config", "external_ids"),
        "Interface": {
            **_columns_of_type(_STRING, "name", "type"),
            **_columns_of_type(_OPTIONAL_STRING, "error", "mac_in_use", "link_state"),
            **_columns_of_type(_set("integer", max_size=1), "ofport", "ofport_request", "cfm_mpid"),
            "cfm_remote_mpids": _set("integer"),
            "lacp_current": _set("boolean", max_size=1),
            **_columns_of_type(_STRING_MAP, "options", "bfd", "bfd_status", "other_config", "external_ids"),
        },
    },
}
"""The OVSDB columns that the driver uses, and their types (ovs-vswitchd.conf.db(5)).

The schema is hard-coded, so that the daemon can start while Open vSwitch is not running yet.
"""


TIMEOUTS_SCHEMA: Final[dict[str, Any]] = {
    "name": "Open_vSwitch",
    "tables": {
        "Open_vSwitch": {
            "datapaths": _map("string", {"type": "uuid", "refTable": "Datapath"}),
            "ovs_version": _OPTIONAL_STRING,
            **_columns_of_type({"type": "integer"}, "next_cfg", "cur_cfg"),
        },
        "Bridge": {"datapath_type": _STRING},
        "Datapath": {
            "ct_zones": _map("integer", {"type": "uuid", "refTable": "CT_Zone"}),
            "external_ids": _STRING_MAP,
        },
        "CT_Zone": {
            "timeout_policy": _references("CT_Timeout_Policy", max_size=1),
            "external_ids": _STRING_MAP,
        },
        "CT_Timeout_Policy": {"timeouts": _map("string", "integer"), "external_ids": _STRING_MAP},
    },
}
"""The OVSDB tables and columns that configure conntrack timeouts.

They are separate from the main schema, because a remote switch may lack them.
"""


def idl_schema(schema: dict[str, Any] = SCHEMA) -> dict[str, Any]:
    """Return the schema in the format of RFC 7047 section 3.2."""
    # The flag isRoot marks the tables whose rows are exempt from OVSDB's garbage collection.
    tables = {
        name: {"columns": columns, "isRoot": name in ("Open_vSwitch", "QoS", "Queue")}
        for name, columns in schema["tables"].items()
    }
    return {"name": schema["name"], "version": "8.0.0", "tables": tables}
