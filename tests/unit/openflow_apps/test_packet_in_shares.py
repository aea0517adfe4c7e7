"""The daemon's queue of packet-ins serves each tenant, and a datapath without meters gets no shares."""

import threading
from struct import pack

from vswitchctl.diagnostics.telemetry.journal import Journal
from vswitchctl.drivers.openflow.packets import MAX_QUEUED_PACKET_INS, PacketIns
from vswitchctl.model.meter import PACKET_IN_SLOT, meter_id, supported_meters
from vswitchctl.model.views.events import EventKind, NewEvent
from vswitchctl.pipeline.punt import PacketIn, PacketOut

SECONDS = 60


def packet_in_of(tenant: bytes) -> bytes:
    """Return an NXT_PACKET_IN2 from table punt whose frame is the name of the tenant."""
    properties = ((0, tenant), (7, b"\x76\0" + tenant))
    body = b"".join(pack(">HH", kind, 4 + len(value)) + value.ljust(12, b"\0") for kind, value in properties)
    return pack(">BBHIII", 5, 4, 16 + len(body), 0, 0x2320, 30) + body


def test_a_flood_on_many_bridges_neither_displaces_nor_delays_another_tenant() -> None:
    red = b"red---"
    blue = b"blue--"
    handled = list[bytes]()
    entered = threading.Event()
    resume = threading.Event()
    done = threading.Event()

    def handle(packet: PacketIn) -> list[PacketOut]:
        entered.set()
        assert resume.wait(SECONDS)
        handled.append(packet.data)
        if len(handled) > MAX_QUEUED_PACKET_INS:
            done.set()
        return []

    queue = PacketIns(handle, lambda bridge, message: None)
    queue.put("br0", packet_in_of(red))
    assert entered.wait(SECONDS)
    for tenant, count in ((red, MAX_QUEUED_PACKET_INS), (blue, 30), (red, 2 * MAX_QUEUED_PACKET_INS)):
        for number in range(count):
            queue.put(f"br{number % 50}" if tenant == red else "br0", packet_in_of(tenant))
    resume.set()
    assert done.wait(SECONDS)
    queue.close()
    assert handled[:61].count(blue) == 30
    assert queue.dropped == 2 * MAX_QUEUED_PACKET_INS + 30


def test_the_log_lines_of_one_tenant_displace_only_its_own() -> None:
    journal = Journal(kept_of_acls=10)
    for tenant, count in (("blue", 3), ("red", 100)):
        journal.record_all([NewEvent(EventKind.ACL_LOG, tenant)] * count, tenant.encode())
    assert [event.number for event in journal.of_acls()] == [1, 2, 3, *range(97, 104)]
    lost, *events = journal.after(0).events
    assert (lost.fields["lost"], len(events)) == (93, 10)


def test_only_packet_in_meters_are_left_out_if_the_datapath_has_no_meters() -> None:
    limit = meter_id(1, 0)
    share = meter_id(1, PACKET_IN_SLOT)
    meters = {limit: b"limit", share: b"share"}
    assert supported_meters(meters, 0) == {limit: b"limit"}
    assert supported_meters(meters, share) == meters
