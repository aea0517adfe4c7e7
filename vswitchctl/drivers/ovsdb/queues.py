"""Read the QoS and Queue rows (ovs-vswitchd.conf.db(5)) of both managed and unmanaged ports."""

from collections.abc import Collection, Iterator

from vswitchctl.drivers.ovsdb.select import Row, as_list, select
from vswitchctl.model.state.resources import OWNER_KEY, PortKey, PortQueue, parse_owner

COLUMNS = {
    "Bridge": ("name", "ports"),
    "Port": ("_uuid", "name", "qos"),
    "QoS": ("_uuid", "type", "queues", "other_config", "external_ids"),
    "Queue": ("_uuid", "other_config", "external_ids"),
}


def read_queues(remote: str, bridges: Collection[str]) -> tuple[PortQueue, ...]:
    """Return the QoS settings and queues of all ports on the given bridges. Raises Unreachable."""
    tables = select(remote, "Open_vSwitch", COLUMNS)
    ports = {row["_uuid"]: row for row in tables["Port"]}
    qos_rows = {row["_uuid"]: row for row in tables["QoS"]}
    queues = {row["_uuid"]: row for row in tables["Queue"]}
    found: list[PortQueue] = []
    for bridge in tables["Bridge"]:
        if bridge["name"] not in bridges:
            continue
        bridge_ports = [ports[uuid] for uuid in as_list(bridge["ports"]) if uuid in ports]
        for port in bridge_ports:
            for qos_id in as_list(port["qos"]):
                if qos_id in qos_rows:
                    found += _port_queues(PortKey(bridge["name"], port["name"]), qos_rows[qos_id], queues)
    return tuple(found)


def _port_queues(port: PortKey, qos: Row, queues: dict[str, Row]) -> Iterator[PortQueue]:
    """Yield an entry for each queue of a port's QoS row. `queues` has all Queue rows by their UUID."""
    is_owned = parse_owner(qos["external_ids"].get(OWNER_KEY, "")) is not None
    # The entry without a queue number describes the QoS row itself.
    if qos["other_config"] or not qos["queues"]:
        yield PortQueue(port, qos["type"], ours=is_owned, config=qos["other_config"])
    for number, uuid in sorted(qos["queues"].items()):
        if uuid in queues:
            queue = queues[uuid]
            owner = parse_owner(queue["external_ids"].get(OWNER_KEY, ""))
            yield PortQueue(
                port, qos["type"], ours=is_owned, number=number, config=queue["other_config"], owner=owner
            )
