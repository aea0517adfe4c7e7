"""Give the devices of veth pairs the queueing disciplines of their links."""

import errno
from functools import cached_property
from typing import Final

from vswitchctl.drivers import send_buffer
from vswitchctl.drivers.netlink import shaping
from vswitchctl.drivers.netlink.requests import Batch, Work
from vswitchctl.model.state.changes import Change
from vswitchctl.model.state.resources import ROOT, VethEnd
from vswitchctl.model.state.shaping import DAMAGED, NO_NETEM

_PART: Final = "the queueing disciplines"


class VethShaper:
    """Adds the requests for the shaping of devices to the batches of one `NetlinkDriver.apply`."""

    def __init__(self, work: Work) -> None:
        self._work = work

    @cached_property
    def _has_netem(self) -> bool:
        return shaping.has_netem()

    @cached_property
    def _has_long_buffer(self) -> bool:
        return send_buffer.may_enlarge()

    def shape(self, change: Change, index: int, before: VethEnd | None, end: VethEnd, batch: Batch) -> None:
        """Add the requests for one device. `before` is None if the device is new.

        A new root qdisc makes the kernel wait for an RCU grace period unless the device is down, so these
        requests should be sent before the device is brought up.
        """
        wanted = end.emulate
        present = None if before is None else before.emulate
        if wanted is None:
            if present is not None:
                batch.add(change, shaping.delete_root(index), {errno.ENOENT}, _PART)
            return
        if wanted.needs_netem and not self._has_netem:
            self._work.fail(change, NO_NETEM)
            return
        requests: list[bytes] = []
        kept = None if present == DAMAGED else present
        if kept is None:
            if before is not None:
                batch.add(change, shaping.delete_root(index), {errno.ENOENT}, _PART)
            requests += shaping.create_root(index)
        is_short = end.namespace == ROOT and not self._has_long_buffer
        requests += shaping.set_values(index, wanted, end.mtu, netem=self._has_netem, is_short=is_short)
        requests += shaping.set_filters(index, kept, wanted)
        for request in requests:
            batch.add(change, request, part=_PART)
