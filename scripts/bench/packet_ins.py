"""Measure the CPU time that a learning switch needs for a packet-in, under `app run` and under Ryu 4.34.

A simulated switch keeps 64 packet-ins in flight. Each has a new source address and a known destination, so
the app answers it with a flow and a packet-out, and logs a line to a file. The controllers take turns, and
the figures are medians of the rounds.

With --ryu, all controllers run Ryu's own simple_switch_13.py. The floor is the time in which plain os-ken
parses and builds the same messages. Ryu's library repeats that work on its own Python and on ours, which
shows how much of the lead comes from the newer Python. To install Ryu, run:

    python3.9 -m venv DIR
    DIR/bin/pip install setuptools==58.0.0 wheel pbr
    DIR/bin/pip install --no-build-isolation ryu==4.34 eventlet==0.30.2
"""

import argparse
import json
import socket
import struct
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from statistics import median

from os_ken.ofproto import ofproto_v1_3 as ofp

from scripts.bench.helpers.usage import cpu_seconds
from vswitchctl.runtime.time_scale import scaled

PORT = 6653
IN_FLIGHT = 64
WARM_UP = 500
HEADER = struct.Struct(ofp.OFP_HEADER_PACK_STR)
CODEC = Path(__file__).parent / "peers/packet_in_codec.py"


def message(kind: int, body: bytes = b"", xid: int = 0) -> bytes:
    return HEADER.pack(ofp.OFP_VERSION, kind, HEADER.size + len(body), xid) + body


def packet_in(sender: int) -> bytes:
    """Build the packet-in of a UDP datagram to sender 0 (OpenFlow 1.3.5, section 7.4.1)."""
    ethernet = struct.pack("!HIHIH", 0x0200, 0, 0x0200, sender, 0x0800)
    ipv4 = struct.pack("!BxHIBBHII", 0x45, 46, 0, 64, socket.IPPROTO_UDP, 0, 0x0A000001 + sender, 0x0A000001)
    udp = struct.pack("!HHHH18x", 40000, 9, 26, 0)
    frame = ethernet + ipv4 + udp
    fixed = struct.pack(ofp.OFP_PACKET_IN_PACK_STR, ofp.OFP_NO_BUFFER, len(frame), ofp.OFPR_NO_MATCH, 0, 0)
    match = struct.pack("!HHII4x", ofp.OFPMT_OXM, 12, ofp.OXM_OF_IN_PORT, 2 if sender else 1)
    return message(ofp.OFPT_PACKET_IN, fixed + match + bytes(2) + frame)


class Switch:
    def __init__(self, connection: socket.socket) -> None:
        self._send = connection.sendall
        self._input = connection.makefile("rb")
        self._send(message(ofp.OFPT_HELLO))
        xid = self._wait_for(ofp.OFPT_FEATURES_REQUEST)
        features = struct.pack(ofp.OFP_SWITCH_FEATURES_PACK_STR, 1, 0, 254, 0, 0, 0)
        self._send(message(ofp.OFPT_FEATURES_REPLY, features, xid))
        xid = self._wait_for(ofp.OFPT_MULTIPART_REQUEST)
        no_ports = struct.pack(ofp.OFP_MULTIPART_REPLY_PACK_STR, ofp.OFPMP_PORT_DESC, 0)
        self._send(message(ofp.OFPT_MULTIPART_REPLY, no_ports, xid))

    def _wait_for(self, wanted: int) -> int:
        """Skip to the next message of a type, and return its transaction ID."""
        while True:
            _version, kind, length, xid = HEADER.unpack(self._input.read(HEADER.size))
            self._input.read(length - HEADER.size)
            if kind == wanted:
                return int(xid)

    def exchange(self, senders: range) -> None:
        """Send a packet-in for each sender, and wait for its flow and its packet-out."""
        self._send(b"".join(map(packet_in, senders[:IN_FLIGHT])))
        for sender in senders:
            self._wait_for(ofp.OFPT_FLOW_MOD)
            self._wait_for(ofp.OFPT_PACKET_OUT)
            if sender + IN_FLIGHT in senders:
                self._send(packet_in(sender + IN_FLIGHT))


def connect(controller: subprocess.Popen[bytes]) -> socket.socket:
    while controller.poll() is None:
        try:
            return socket.create_connection(("127.0.0.1", PORT), scaled(60))
        except ConnectionRefusedError:
            time.sleep(0.1)
    sys.exit(f"the controller has ended; to see why, run: {controller.args!r}")


def measure_controller(command: list[str], packets: int) -> float:
    """Return the microseconds of CPU time for one packet-in."""
    address = ["--ofp-listen-host", "127.0.0.1", "--ofp-tcp-listen-port", str(PORT)]
    with tempfile.TemporaryFile() as log, subprocess.Popen([*command, *address], stderr=log) as controller:
        try:
            with connect(controller) as connection:
                connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                switch = Switch(connection)
                switch.exchange(range(WARM_UP))
                before = cpu_seconds(controller.pid)
                switch.exchange(range(WARM_UP, WARM_UP + packets))
                return (cpu_seconds(controller.pid) - before) / packets * 1e6
        finally:
            controller.kill()


def measure_codec(python: str, package: str, packets: int, *libraries: str) -> float:
    command = [python, str(CODEC), package, packet_in(1).hex(), str(packets), *libraries]
    return float(subprocess.check_output(command))


def measure_round(ryu: Path | None, packets: int) -> dict[str, float]:
    app = "ryu.app.simple_switch_13"
    times = {"floor_us": measure_codec(sys.executable, "os_ken", packets)}
    if ryu is not None:
        (libraries,) = ryu.glob("lib/python*/site-packages")
        app = str(libraries / "ryu/app/simple_switch_13.py")
        times["ryu_floor_us"] = measure_codec(str(ryu / "bin/python"), "ryu", packets)
        times["ryu_floor_on_our_python_us"] = measure_codec(sys.executable, "ryu", packets, str(libraries))
        times["ryu_us"] = measure_controller([str(ryu / "bin/ryu-manager"), app], packets)
    vswitchctl = str(Path(sys.executable).with_name("vswitchctl"))
    times["app_run_us"] = measure_controller([vswitchctl, "app", "run", app], packets)
    print({name: round(value) for name, value in times.items()}, file=sys.stderr)
    return times


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--ryu", type=Path, metavar="DIR", help="the virtual environment of Ryu")
    parser.add_argument("--packets", type=int, default=10000)
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    rounds = [measure_round(options.ryu, options.packets) for _ in range(options.rounds)]

    def ratio(first: str, second: str) -> float:
        return round(median(times[first] / times[second] for times in rounds), 3)

    figures = {name: round(median(times[name] for times in rounds)) for name in rounds[0]}
    ratios = {"cpu_vs_floor": ratio("app_run_us", "floor_us")}
    if options.ryu:
        ratios["cpu_vs_ryu"] = ratio("app_run_us", "ryu_us")
        ratios["our_python_vs_ryus"] = ratio("ryu_floor_on_our_python_us", "ryu_floor_us")
    print(json.dumps({"figures": figures, "ratios": ratios}))


if __name__ == "__main__":
    main()
