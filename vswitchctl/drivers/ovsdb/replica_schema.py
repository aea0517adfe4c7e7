"""Define which columns of the Open vSwitch database the daemon replicates."""

from __future__ import annotations

from typing import Any, Final

_STRING: Final = {"type": "string"}
_OPTIONAL: Final = {"type": {"key": "string", "min": 0, "max": 1}}
_MAP: Final = {"type": {"key": "string", "value": "string", "min": 0, "max": "unlimited"}}


def _set(key: object, least: int = 0, most: int | str = "unlimited") -> dict[str, Any]:
    return {"type": {"key": key, "min": least, "max": most}}


def _references(table: str, least: int = 0, most: int | str = "unlimited") -> dict[str, Any]:
    return _set({"type": "uuid", "refTable": table}, least, most)


def _map(key: str, value: object) -> dict[str, Any]:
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
            "ovs_version": _OPTIONAL,
        },
        "Bridge": {
            **_columns_of_type(_STRING, "name", "datapath_type"),
            **_columns_of_type(_OPTIONAL, "datapath_id", "fail_mode"),
            "controller": _references("Controller"),
            "sflow": _references("sFlow", most=1),
            "protocols": _set("string"),
            **_columns_of_type({"type": "boolean"}, "stp_enable", "rstp_enable", "mcast_snooping_enable"),
            **_columns_of_type(_MAP, "other_config", "external_ids"),
            "ports": _references("Port"),
        },
        "Controller": {"target": _STRING, "max_backoff": _set("integer", most=1), "external_ids": _MAP},
        "Port": {
            "name": _STRING,
            "interfaces": _references("Interface", least=1),
            "tag": _set("integer", most=1),
            "trunks": _set("integer", most=4096),
            **_columns_of_type(_OPTIONAL, "vlan_mode", "bond_mode", "lacp", "bond_active_slave"),
            "qos": _references("QoS", most=1),
            **_columns_of_type(_MAP, "other_config", "external_ids"),
        },
        "sFlow": {
            "agent": _OPTIONAL,
            "targets": _set("string", least=1),
            **_columns_of_type(_set("integer", most=1), "sampling", "polling", "header"),
            "external_ids": _MAP,
        },
        "QoS": {
            "type": _STRING,
            "queues": {
                "type": {
                    "key": {"type": "integer", "minInteger": 0, "maxInteger": 4294967295},
                    "value": {"type": "uuid", "refTable": "Queue"},
                    "min": 0,
                    "max": "unlimited",
                }
            },
            **_columns_of_type(_MAP, "other_config", "external_ids"),
        },
        "Queue": _columns_of_type(_MAP, "other_config", "external_ids"),
        "Interface": {
            **_columns_of_type(_STRING, "name", "type"),
            **_columns_of_type(_OPTIONAL, "error", "mac_in_use", "link_state"),
            **_columns_of_type(_set("integer", most=1), "ofport", "ofport_request", "cfm_mpid"),
            "cfm_remote_mpids": _set("integer"),
            "lacp_current": _set("boolean", most=1),
            **_columns_of_type(_MAP, "options", "bfd", "bfd_status", "other_config", "external_ids"),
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
            **_columns_of_type({"type": "integer"}, "next_cfg", "cur_cfg"),
        },
        "Bridge": {"datapath_type": _STRING},
        "Datapath": {
            "ct_zones": _map("integer", {"type": "uuid", "refTable": "CT_Zone"}),
            "external_ids": _MAP,
        },
        "CT_Zone": {"timeout_policy": _references("CT_Timeout_Policy", most=1), "external_ids": _MAP},
        "CT_Timeout_Policy": {"timeouts": _map("string", "integer"), "external_ids": _MAP},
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
