"""Count the packets that Linux drops while the daemon attaches a qdisc to a device that is in use.

Linux replaces the device's queues with the qdisc `noop` for that moment (qdisc_graft in net/sched/sch_api.c).
Linux 6.12 counts these packets as dropped on transmit (noop_enqueue in net/sched/sch_generic.c). Linux 6.1
does not, so a test cannot excuse such a loss there.
"""

import json
from collections.abc import Callable


class QdiscDrops:
    """Watches the devices of one host. `run` runs a command there and returns its output."""

    def __init__(self, run: Callable[..., str]) -> None:
        self._run = run
        self._had_qdisc = self._devices_with_qdisc()
        self._earlier_drops = self._drops()

    def count(self) -> int:
        """Return the drops since the start on the devices that have received a clsact qdisc since then."""
        drops = self._drops()
        attached = (self._devices_with_qdisc() - self._had_qdisc) & self._earlier_drops.keys()
        return sum(drops[device] - self._earlier_drops[device] for device in attached)

    def _devices_with_qdisc(self) -> set[str]:
        qdiscs = json.loads(self._run("tc", "-json", "qdisc", "show"))
        return {qdisc["dev"] for qdisc in qdiscs if qdisc["kind"] == "clsact"}

    def _drops(self) -> dict[str, int]:
        links = json.loads(self._run("ip", "-json", "-statistics", "link", "show"))
        return {link["ifname"]: link["stats64"]["tx"]["dropped"] for link in links}
