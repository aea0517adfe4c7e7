"""Send FTP, TFTP, fragments and ICMP errors through NAT, and compare the results with trace and verify."""

from collections.abc import Iterator
from itertools import permutations
from pathlib import Path

import pytest

from tests.support.daemon.stack import Stack
from tests.support.scenarios import nat_protocols as nat
from tests.support.scenarios.nat import FAR
from tests.support.waiting import until

pytestmark = pytest.mark.both_datapaths


@pytest.fixture
def file(stack: Stack, tmp_path: Path) -> Iterator[Path]:
    with nat.applied(stack, tmp_path) as applied:
        yield applied


@pytest.mark.usefixtures("file")
def test_related_packets_pass_every_kind_of_nat(stack: Stack) -> None:
    for path in nat.PATHS.values():
        nat.check_tftp(*path)
        nat.check_ftp(*path)
        nat.check_icmp_errors(*path)
    nat.check_helpers_open_no_other_path()
    sentence = stack.json("trace", nat.CLIENT, nat.FORWARD_IP, "--tcp", "21")["sentence"]
    assert f"to the port of {nat.SERVER}" in sentence and sentence.endswith("would carry a reply")
    assert stack.json("verify", "protocols")["differences"] == []


@pytest.mark.usefixtures("file")
def test_fragments_open_a_connection_through_a_port_forward_in_any_order(stack: Stack) -> None:
    for client in ("isp", nat.CLIENT):
        for order in permutations(range(3)):
            nat.check_fragments(client, order)
    trace = ("trace", "wan-out", nat.FORWARD_IP, "--packet", f"ip_src={FAR},ip_frag=first", "--udp")
    assert f"to the port of {nat.SERVER}" in stack.json(*trace, "500")["sentence"]
    assert "no port forward that matches" in stack.json(*trace, "5003", code=2)["sentence"]


def test_a_vm_keeps_its_pool_address_until_it_gets_a_floating_ip(stack: Stack, file: Path) -> None:
    nat.check_mapping_and_filtering()
    assert "becomes 198.51.100.22" in stack.json("trace", nat.OPEN, FAR)["sentence"]
    with (
        nat.udp_socket(nat.OPEN) as client,
        nat.udp_socket("far", 7000) as server,
        nat.ftp_session(nat.CLIENT, "far", FAR) as outbound,
        nat.ftp_data(nat.CLIENT, "far", outbound, active=True) as download,
        nat.ftp_session("far", nat.SERVER, nat.FORWARD_IP) as inbound,
        nat.ftp_data("far", nat.SERVER, inbound, active=False) as upload,
    ):

        def source_of_stream() -> str:
            client.sendto(b"stream", (FAR, 7000))
            return str(server.recvfrom(100)[1][0])

        assert source_of_stream() == "198.51.100.22"
        file.write_text(nat.TOPOLOGY.replace("floating: {", f"floating: {{198.51.100.12: {nat.OPEN}, "))
        stack.apply(file)
        until(lambda: source_of_stream() == "198.51.100.12", "the stream uses the floating IP")
        for sender, receiver in (download, upload):
            sender.sendall(b"the transfers of other VMs continue")
            assert receiver.recv(100) == b"the transfers of other VMs continue"
