"""Link discovery keeps a link that it probes rarely, and deletes one that loses its frames."""

from pathlib import Path

from tests.support import documents
from tests.support.daemon.stack import Stack
from tests.support.scenarios.ryu_apps import GUIDE, controller, until_listening
from tests.support.waiting import until

APP = """
from ryu.base.app_manager import RyuApp
from ryu.controller import handler, ofp_event
from ryu.topology import event, switches

# As in a large lab, a round of all ports takes longer than the timeout.
switches.Switches.LINK_TIMEOUT = switches.Switches.TIMEOUT_CHECK_PERIOD = 0.1

class Watcher(RyuApp):
    @handler.set_ev_cls([event.EventLinkAdd, event.EventLinkDelete, ofp_event.EventOFPPacketIn])
    def note(self, change):
        print(type(change).__name__)
"""


def test_only_lost_frames_end_a_link(stack: Stack, tmp_path: Path) -> None:
    def count(event: str) -> int:
        return (tmp_path / "output").read_text().count(event)

    file = tmp_path / "sdn.yaml"
    file.write_text(documents.blocks("yaml", GUIDE)[0].text.replace("/home/lab", str(tmp_path)))
    with controller(tmp_path, {"app.py": APP}, "--observe-links"):
        until_listening(tmp_path)
        stack.apply(file)
        until(lambda: count("PacketIn") >= 7, "the link was probed in several rounds")
        assert (count("LinkAdd"), count("LinkDelete")) == (2, 0)
        stack.ofctl("del-flows", "s1")
        until(lambda: count("LinkDelete") == 1, "the direction that loses its frames is deleted")
