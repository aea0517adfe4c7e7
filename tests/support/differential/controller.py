"""A minimal OpenFlow 1.3 controller, which lets each of its bridges act as a learning switch."""

import struct
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from socketserver import StreamRequestHandler, ThreadingUnixStreamServer
from threading import Thread

from os_ken.ofproto import ofproto_v1_3 as ofp
from os_ken.ofproto import ofproto_v1_3_parser as parser
from os_ken.ofproto.ofproto_protocol import ProtocolDesc

from tests.support.daemon.stack import Stack
from tests.support.differential.draft import Document
from tests.support.waiting import until


def _build_greeting() -> bytes:
    bridge = ProtocolDesc(ofp.OFP_VERSION)
    normal = parser.OFPInstructionActions(ofp.OFPIT_APPLY_ACTIONS, [parser.OFPActionOutput(ofp.OFPP_NORMAL)])
    messages = (parser.OFPHello(bridge), parser.OFPFlowMod(bridge, instructions=[normal]))
    for message in messages:
        message.serialize()
    return b"".join(message.buf for message in messages)


class _Session(StreamRequestHandler):
    def handle(self) -> None:
        with suppress(ConnectionError):  # The bridge may be deleted at any time.
            self.wfile.write(_build_greeting())
            while header := self.rfile.read(ofp.OFP_HEADER_SIZE):
                version, kind, length, xid = struct.unpack(ofp.OFP_HEADER_PACK_STR, header)
                body = self.rfile.read(length - ofp.OFP_HEADER_SIZE)
                if kind == ofp.OFPT_ECHO_REQUEST:
                    reply = struct.pack(ofp.OFP_HEADER_PACK_STR, version, ofp.OFPT_ECHO_REPLY, length, xid)
                    self.wfile.write(reply + body)


@contextmanager
def learning_controller(path: str) -> Iterator[None]:
    with ThreadingUnixStreamServer(path, _Session) as server:
        server.daemon_threads = True
        Thread(target=server.serve_forever, args=(0.1,)).start()
        try:
            yield
        finally:
            server.shutdown()
            Path(path).unlink()


def wait_for_controller(stack: Stack, document: Document) -> None:
    """Wait until the controller's bridges forward, because `apply` does not wait for a user's controller."""
    bridges = [name for name, node in document["nodes"].items() if "controller" in node]
    until(lambda: all("NORMAL" in stack.ofctl("dump-flows", name) for name in bridges), "they forward")
