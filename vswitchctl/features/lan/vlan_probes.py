"""Send VLAN probes, and collect the replies. `openflow_apps/lan/vlan_probe.py` builds the frames."""

import os
import threading
import time
from collections import Counter, deque
from collections.abc import Collection, Mapping
from typing import Final, NamedTuple

from openflow_apps.lan.vlan_probe import TOKEN_SIZE, address_request, local_probe, request, token_of
from vswitchctl.diagnostics.health.underlay_layout import UplinkPlace
from vswitchctl.drivers.openflow import OpenFlowDriver
from vswitchctl.model.document.derived_macs import vlan_probe_station
from vswitchctl.model.state.resources import PortKey
from vswitchctl.pipeline.punt import Opcode, PacketIn, PacketOut
from vswitchctl.runtime.time_scale import scaled

ROUND_INTERVAL: Final = scaled(0.05)
MAX_PROBES_PER_ROUND: Final = 40
"""The maximum number of VLAN probes that are sent at once.

The replies must fit into the burst size of the switch's packet-in meter, which is 50 packets.
"""

MIN_ATTEMPTS: Final = 3
"""A VLAN path counts as broken only after this many probes have been lost."""


class VlanPath(NamedTuple):
    """A path to probe: one VLAN between a local uplink and another host's uplink on the same LAN."""

    network: str
    uplink: UplinkPlace
    peer: UplinkPlace

    @property
    def vid(self) -> int | None:
        return self.uplink.node.trunk.get(self.network)

    @property
    def key(self) -> PathKey:
        """Return a key that identifies this path by its network, uplink ports and VLAN IDs."""
        peer_vid = self.peer.node.trunk.get(self.network)
        return (
            self.uplink.topology,
            self.network,
            self.uplink.port,
            self.vid,
            self.peer.name,
            self.peer.port,
            peer_vid,
        )


PathKey = tuple[str, str, PortKey, int | None, str, PortKey, int | None]
"""The topology and network, the local port and VLAN ID, and the peer's uplink, port and VLAN ID."""


class _Probe(NamedTuple):
    bridge: str
    request: PacketOut


def probe_paths(
    openflow: OpenFlowDriver, ofports: Mapping[PortKey, int], paths: Collection[VlanPath], timeout: float
) -> dict[PathKey, bool]:
    """Probe the VLAN paths, and return whether each path got a reply. A path without a result is omitted."""
    path_by_token = {os.urandom(TOKEN_SIZE): path for path in paths}
    probes = {
        token: _Probe(path.uplink.port.bridge, _request(path, ofports, token))
        for token, path in path_by_token.items()
    }
    replies = _send_probes(openflow, probes, timeout)
    return {path_by_token[token].key: has_replied for token, has_replied in replies.items()}


def probe_addresses(
    openflow: OpenFlowDriver,
    ofports: Mapping[PortKey, int],
    uplink: UplinkPlace,
    addresses: Collection[tuple[str, bytes]],
    timeout: float,
    *,
    as_probe: bool,
) -> dict[tuple[str, bytes], bool]:
    """Ask for each (network, IP address) through an uplink, and return whether it got a reply.

    Unlike the health check of next hops, this also works while the paths avoid the uplink.
    """
    station = vlan_probe_station(uplink.topology, uplink.name)
    address_by_token = {}
    probes = {}
    for network, address in addresses:
        vid = uplink.node.trunk.get(network)
        token, packet = address_request(ofports[uplink.port], vid, station, address, as_probe=as_probe)
        address_by_token[token] = network, address
        probes[token] = _Probe(uplink.port.bridge, packet)
    replies = _send_probes(openflow, probes, timeout)
    return {address_by_token[token]: has_replied for token, has_replied in replies.items()}


def _send_probes(
    openflow: OpenFlowDriver, probes: Mapping[bytes, _Probe], timeout: float
) -> dict[bytes, bool]:
    """Send the probes until they are answered, and return the result for each token.

    Each batch of probes ends with a self-test of the local switch. If the self-test fails, the batch's
    unanswered probes are omitted, because the fault may be local.
    """
    # This maps the token of each self-test to the tokens of the probes that were sent with it.
    self_tests: dict[bytes, list[bytes]] = {}
    received = set[bytes]()
    changed = threading.Condition()

    def receive(packet: PacketIn) -> None:
        token = token_of(packet.data)
        if token in probes or token in self_tests:
            with changed:
                received.add(token)
                if received.issuperset(probes):  # Waking the sender for each reply would be costly.
                    changed.notify()

    def send(batch: list[bytes]) -> None:
        for bridge in {probes[token].bridge for token in batch}:
            self_test = os.urandom(TOKEN_SIZE)
            sent = [token for token in batch if probes[token].bridge == bridge]
            self_tests[self_test] = sent
            requests = [probes[token].request for token in sent]
            openflow.send_frames(bridge, [*requests, local_probe(self_test)])

    waiting = deque(probes)
    deadline = time.monotonic() + timeout
    with openflow.listening(Opcode.VLAN_PROBE, receive):
        while waiting and time.monotonic() < deadline:
            batch = [waiting.popleft() for _ in range(min(len(waiting), MAX_PROBES_PER_ROUND))]
            send(batch)
            with changed:
                changed.wait_for(lambda: received.issuperset(probes), ROUND_INTERVAL)
            # Queue the unanswered probes of this batch again, behind those that are still waiting.
            waiting = deque(token for token in (*waiting, *batch) if token not in received)
    attempts = _count_attempts(self_tests, received)
    return {
        token: token in received for token in probes if token in received or attempts[token] >= MIN_ATTEMPTS
    }


def _count_attempts(self_tests: Mapping[bytes, list[bytes]], received: Collection[bytes]) -> Counter[bytes]:
    """Count how often each probe was sent together with a self-test that passed."""
    attempts = Counter[bytes]()
    for self_test, sent in self_tests.items():
        if self_test in received:
            attempts.update(sent)
    return attempts


def _request(path: VlanPath, ofports: Mapping[PortKey, int], token: bytes) -> PacketOut:
    station = vlan_probe_station(path.uplink.topology, path.uplink.name)
    peer_station = vlan_probe_station(path.peer.topology, path.peer.name)
    return request(ofports[path.uplink.port], path.vid, station, peer_station, token)
