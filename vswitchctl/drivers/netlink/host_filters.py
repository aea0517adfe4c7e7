"""Add, repair and delete the ingress filters that protect the host's IP stack, and report their state."""

import errno
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import cache, partial
from typing import Final, NamedTuple

from vswitchctl.drivers.netlink import ingress_filter
from vswitchctl.drivers.netlink.channel import Channel
from vswitchctl.drivers.netlink.device_usage import default_route_devices
from vswitchctl.drivers.netlink.ingress_filter import IngressFilters, read_filters
from vswitchctl.drivers.netlink.namespace_cache import Contents
from vswitchctl.drivers.netlink.needed_filters import NeededFilter, needed_filters
from vswitchctl.drivers.netlink.parse import Link
from vswitchctl.model.state.host_protection import (
    DeviceProtection,
    ForeignDevices,
    HostFilter,
    IngressFilter,
    Redirect,
    Repair,
    hides_all,
)

NO_FILTER: Final = (
    "device '{}' lacks the tc filter of vswitchctl. Without this filter, packets from endpoints can reach "
    "the host's IP stack"
)
PRECEDED: Final = (
    "on device '{}', a tc ingress filter of another program runs before vswitchctl's filter. As a result, "
    "packets from endpoints might reach the host's IP stack"
)
NO_REDIRECT: Final = (
    "device '{}' lacks the tc filter that redirects the packets of a VM to or from the userspace datapath. "
    "The filter needs the kernel module act_mirred"
)
BLOCKED: Final = "a tc ingress filter of vswitchctl drops the traffic of device '{}'"


class _Diagnosis(NamedTuple):
    """`problem` is empty for a correct filter. `exposed` means that tenants can reach the host's IP stack."""

    problem: str = ""
    exposed: bool = False


class HostFilters:
    """Manages the tc ingress filters in the root namespace.

    The caller must hold the lock of the netlink driver. The filters of a device are cached until the kernel
    reports that they have changed, and `repair` examines only the devices that a change can affect.
    """

    def __init__(self, channel: Channel) -> None:
        self._channel = channel
        self._cached: dict[int, IngressFilters] = {}
        self._last_examined: tuple[Contents, ForeignDevices] | None = None
        self._suspects: set[int] = set()
        """The devices whose filters were wrong in the last examination, or have changed since."""

    def forget(self, index: int) -> bool:
        """Discard the cached filters of a device, and return whether the device was in the cache."""
        was_cached = self._cached.pop(index, None) is not None
        if was_cached:
            self._suspects.add(index)
        return was_cached

    def forget_all(self) -> None:
        """Discard the whole cache. This is needed if the kernel has dropped events."""
        self._cached.clear()
        self._last_examined = None

    def prepare(self, filters: Mapping[int, IngressFilter]) -> None:
        """Add tc ingress filters to devices that are about to come up or leave a bridge.

        `filters` maps each ifindex to the desired filter. An existing filter that hides all frames is not
        replaced.

        If the kernel rejects a filter, the error is reported later, by `repair`. Other failures raise
        ApplyError.
        """
        present = {index: self._filters(index).ours for index in filters}
        to_set = {
            index: kind
            for index, kind in filters.items()
            if present[index] != kind and not hides_all(present[index])
        }
        self._set(to_set)

    def end_redirects(self, indexes: Iterable[int]) -> None:
        """Drop the frames that these devices exchange with other devices by redirects, in both directions."""
        for index in indexes:
            redirect = self._filters(index).ours
            if isinstance(redirect, Redirect):
                drop_filters = {index: HostFilter.ALL}
                if redirect.ifindex != 0:  # A deleted target has the ifindex 0.
                    drop_filters[redirect.ifindex] = HostFilter.ALL
                self._set(drop_filters)

    def add_missing_qdiscs(self, root: Contents) -> None:
        """Add a clsact qdisc to each of vswitchctl's devices that lacks its tc filter.

        The next `repair` adds the filters, and reports any qdisc that the kernel has refused. Raises
        ApplyError if the kernel does not reply.
        """
        for need in self._needs(root, ForeignDevices(), self._filters):
            index = need.link.index
            if need.kind is not None and self._filters(index).ours is None:
                self._run({index: ingress_filter.add_qdisc(index)})

    def drop_ingress_qdisc(self, index: int) -> None:
        """Delete a device's `ingress` qdisc, so that a `clsact` qdisc can replace it.

        vswitchctl's tc filter needs `clsact`. When Open vSwitch adds a port, it deletes the port's `ingress`
        qdisc and all filters on that qdisc.
        """
        self.forget(index)
        self._channel.run([ingress_filter.delete_qdisc(index, "ingress")])

    def seal_kernel_ports(self, root: Contents) -> None:
        """Add tc drop filters to vswitchctl's ports before the OVS kernel datapath is deleted.

        Without the datapath, frames from the ports would reach the host's IP stack. After a port has rejoined
        the datapath, the next `repair` deletes its filter. Raises ApplyError.
        """
        needs = self._needs(root, ForeignDevices(), self._filters)
        self.prepare({need.link.index: HostFilter.ALL for need in needs if need.owner and need.kind is None})

    def repair(self, root: Contents, foreign: ForeignDevices, take_events: Callable[[], object]) -> Repair:
        """Add missing tc ingress filters, and delete unneeded filters. Raises ApplyError.

        Changing a filter causes netlink events, which would trigger a needless reconciliation. To prevent
        that, the callback `take_events` must drain the event queue.
        """
        needs = self._needs(root, foreign, self._filters, self._links_to_examine(root, foreign))
        wrong = [need for need in needs if _diagnose_filters(need, self._filters(need.link.index)).problem]
        self._last_examined = root, foreign
        self._suspects = {need.link.index for need in wrong}
        if not wrong:
            return Repair()
        had_no_filter = {need.link.index for need in wrong if self._filters(need.link.index).ours is None}
        errors = self._set({need.link.index: need.kind for need in wrong if need.kind is not None})
        errors |= self._delete(need.link.index for need in wrong if need.kind is None)
        take_events()
        return self._verify_repair(wrong, had_no_filter, errors)

    def _links_to_examine(self, root: Contents, foreign: ForeignDevices) -> list[Link] | None:
        """Return the devices whose filters may have become wrong, or None if that may be any device."""
        if self._last_examined is None:
            return None
        last_root, last_foreign = self._last_examined
        changed = root.links_read_since(last_root)
        if changed is None or replace(last_foreign, taps=foreign.taps) != foreign:
            return None
        changed += [root.by_index[index] for index in self._suspects if index in root.by_index]
        if foreign.taps is not last_foreign.taps:
            changed += [root.links[name] for name in foreign.taps ^ last_foreign.taps if name in root.links]
        if not changed:
            return []
        indexes = {link.index for link in changed}
        # The filters of a TAP device and of its checksum detour redirect to each other.
        owners = {link.marked for link in changed} - {None}
        return [link for link in root.by_index.values() if link.index in indexes or link.marked in owners]

    def report(self, root: Contents, foreign: ForeignDevices) -> tuple[DeviceProtection, ...]:
        """Report whether each device that receives tenant traffic has the correct tc filter.

        The filters are read from the kernel, not from the cache.
        """
        filters_of = cache(partial(read_filters, self._channel))  # Each device is read at most once.
        protections = list[DeviceProtection]()
        for need in self._needs(root, foreign, filters_of):
            if need.owner is not None:
                problem, exposed = _diagnose_filters(need, filters_of(need.link.index))
                protections.append(DeviceProtection(need.owner, need.link.name, problem, exposed))
        return tuple(protections)

    def has_only_ours(self, index: int) -> bool:
        """Check whether vswitchctl's filter is the only ingress filter of a device. Raises ApplyError."""
        filters = self._filters(index)
        return filters.ours is not None and not filters.others

    def _needs(
        self,
        root: Contents,
        foreign: ForeignDevices,
        filters_of: Callable[[int], IngressFilters],
        links: Collection[Link] | None = None,
    ) -> Iterator[NeededFilter]:
        def has_filter(index: int) -> bool:
            # Ignore filters with other BPF programs, such as the WireGuard device's, so that they are kept.
            return isinstance(filters_of(index).ours, HostFilter | Redirect)

        default_devices = cache(partial(default_route_devices, self._channel))
        examined = root.by_index.values() if links is None else links
        return needed_filters(root, foreign, has_filter, lambda index: index in default_devices(), examined)

    def _filters(self, index: int) -> IngressFilters:
        if index not in self._cached:
            self._cached[index] = read_filters(self._channel, index)
        return self._cached[index]

    def _verify_repair(
        self, wrong: Sequence[NeededFilter], had_no_filter: set[int], errors: Mapping[int, OSError]
    ) -> Repair:
        """Read the tc filters again after a repair, and report the added filters and the failures."""
        added = list[DeviceProtection]()
        failed = list[DeviceProtection]()
        for need in wrong:
            index = need.link.index
            error = errors.get(index)
            if need.owner is None or (error is not None and error.errno == errno.ENODEV):
                continue
            problem, exposed = _diagnose_filters(need, self._filters(index))
            if problem:
                if error is not None:
                    problem = f"{problem} (the kernel reported this error: {error.strerror})"
                failed.append(DeviceProtection(need.owner, need.link.name, problem, exposed))
            elif index in had_no_filter:
                added.append(DeviceProtection(need.owner, need.link.name))
        return Repair(tuple(added), tuple(failed))

    def _set(self, filters: Mapping[int, IngressFilter]) -> dict[int, OSError]:
        """Add or replace tc filters, and return the errors by ifindex.

        A new qdisc accepts a filter only after an RCU grace period (mini_qdisc_pair_swap in
        net/sched/sch_generic.c). All qdiscs are therefore created first, so that this delay is not repeated
        for each device.
        """
        qdisc_errors = self._run({index: ingress_filter.add_qdisc(index) for index in filters})
        filter_errors = self._run(
            {index: ingress_filter.set_kind(index, kind) for index, kind in filters.items()}
        )
        # If a filter has failed because its qdisc was refused, report the error of the qdisc.
        refused_qdiscs = {
            index: error for index, error in qdisc_errors.items() if error.errno != errno.EEXIST
        }
        return {index: refused_qdiscs.get(index, error) for index, error in filter_errors.items()}

    def _delete(self, indexes: Iterable[int]) -> dict[int, OSError]:
        """Delete vswitchctl's tc filter from the given devices, and return the errors by ifindex.

        A device's clsact qdisc is deleted too if no filters remain.
        """
        filter_deletions = dict[int, bytes]()
        qdisc_deletions = dict[int, bytes]()
        for index in indexes:
            filter_deletions[index] = ingress_filter.delete_filter(index)
            is_qdisc_shared = self._filters(index).others or ingress_filter.has_egress_filters(
                self._channel, index
            )
            if not is_qdisc_shared:
                qdisc_deletions[index] = ingress_filter.delete_qdisc(index, "clsact")
        errors = self._run(filter_deletions)
        self._run(qdisc_deletions)
        return errors

    def _run(self, requests: Mapping[int, bytes]) -> dict[int, OSError]:
        for index in requests:
            self.forget(index)
        replies = zip(requests, self._channel.run(list(requests.values())), strict=True)
        return {index: error for index, error in replies if error is not None}


def _diagnose_filters(need: NeededFilter, filters: IngressFilters) -> _Diagnosis:
    """Check whether a device has the correct tc ingress filter."""
    name = need.link.name
    if filters.ours == need.kind:
        return _Diagnosis(PRECEDED.format(name), exposed=True) if filters.preceded else _Diagnosis()
    if isinstance(need.kind, Redirect):
        return _Diagnosis(NO_REDIRECT.format(name), exposed=not hides_all(filters.ours))
    if need.kind is None or hides_all(filters.ours):
        return _Diagnosis(BLOCKED.format(name), exposed=False)
    return _Diagnosis(NO_FILTER.format(name), exposed=True)
