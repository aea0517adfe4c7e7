"""Let a discovered link expire as in Ryu 4.34, only after several of its LLDP frames were lost.

os-ken has a later change of Ryu (commit f2d72cc3), which deletes a link after 10 seconds even if it has sent
no frame over it. It sends at most 20 frames a second, so a busy app or a lab with 200 ports loses its links.
"""

import time
from typing import Any, Final

from os_ken.topology import event, switches

MAX_LOST_FRAMES: Final = 5
"""Ryu 4.34 has this value as LINK_LLDP_DROP."""


def correct_link_timeouts() -> None:
    switches.Switches.link_loop = _expire_links


def _expire_links(discovery: Any) -> None:
    while discovery.is_active:
        discovery.link_event.clear()
        lost = [link for link in discovery.links if _is_lost(discovery, link)]
        for link in lost:
            discovery.links.link_down(link)
        for link in lost:  # Other threads may change the links while an event waits for a full queue.
            discovery.send_event_to_observers(event.EventLinkDelete(link))
        discovery.link_event.wait(timeout=discovery.TIMEOUT_CHECK_PERIOD)


def _is_lost(discovery: Any, link: Any) -> bool:
    links = discovery.links
    deadline = links[link] + discovery.LINK_TIMEOUT
    if time.time() <= deadline:
        return False
    port = discovery.ports.get(link.src)
    if port is None or port.lldp_dropped() > MAX_LOST_FRAMES:
        return True
    # The port loses no frames if they reach another bridge instead.
    return any(links.get(switches.Link(link.src, peer), 0) > deadline for peer in links.get_peers(link.src))
