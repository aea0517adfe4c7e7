"""Changes the topology of the lab, and checks that a fault costs no packets."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.support.lab.labs import Lab
from tests.support.traffic.pings import unanswered
from tests.support.waiting import PATIENCE

INTERVAL = 0.01


@contextmanager
def no_packet_lost(lab: Lab, host: str, source: str, to: str) -> Iterator[None]:
    """A probe every 10 ms, there and back, all the while."""
    ping = ("ping", "-i", str(INTERVAL), to)
    with lab.process(host, "ip", "netns", "exec", source, *ping) as sending:
        try:
            yield
        finally:
            lab.run(host, "pkill", "-INT", "-f", " ".join(ping))
            told, _ = sending.communicate(timeout=PATIENCE)
    assert told.count(" ttl=") > 100, told
    assert not unanswered(told), told[-500:]


def changed(lab: Lab, file: Path, address: str) -> Path:
    """The lab's topology, where red-2 has another address."""
    file.write_text(lab.file.read_text().replace("10.30.1.12/24", address))
    return file
