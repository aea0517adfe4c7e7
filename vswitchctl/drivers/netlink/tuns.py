"""Create TUN devices in owned namespaces, for programs that process IP packets rather than frames.

The kernel creates a persistent one without an alias, so unmarked. But in an owned namespace, a TUN device
with the wanted name can only be left over from a crash, so it is adopted.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial

from vswitchctl.drivers.netlink import kernel, message
from vswitchctl.drivers.netlink.addresses import set_addresses
from vswitchctl.drivers.netlink.requests import Batch, Work, refused
from vswitchctl.drivers.netns import run_in_namespace
from vswitchctl.model.state.changes import Change
from vswitchctl.model.state.resources import TunSpec


def replaced(observed: TunSpec, wanted: TunSpec) -> bool:
    """Whether it has to be created anew: for another name, or to clear its user, which the kernel cannot."""
    return observed.name != wanted.name or (observed.user is not None and wanted.user is None)


def make(work: Work, changes: Sequence[Change]) -> None:
    """Bring the TUN device of each namespace to its desired state, from none or another."""
    for change in changes:
        namespace, spec = str(change.key), change.desired
        if namespace not in work.host.channels:
            work.fail(
                change,
                (
                    f"namespace '{namespace}' of TUN device '{spec.name}' does not exist or is not managed "
                    "by vswitchctl"
                ),
            )
            continue
        try:
            run_in_namespace(namespace, partial(_make, spec, change.observed))
            index = work.host.channels[namespace].index(spec.name)
        except OSError as error:
            work.fail(change, refused(change, error))
            continue
        work.send(namespace, _settings(change, spec, index))
    work.done(len(changes))


def _make(spec: TunSpec, observed: TunSpec | None) -> None:
    """Create it, or correct its user; one that is right is not opened, as its program may hold it."""
    if observed is None or replaced(observed, spec) or (observed.user, observed.kept) != (spec.user, True):
        kernel.make_tun(spec.name, spec.user)
    kernel.forward()


def _settings(change: Change, spec: TunSpec, index: int) -> Batch:
    batch = Batch()
    batch.add(change, message.set_link(spec.name, alias=spec.owner.alias, up=True, mtu=spec.mtu))
    addresses = frozenset[str]()
    if change.observed is not None and not replaced(change.observed, spec):
        addresses = change.observed.addresses
    set_addresses(change, index, spec.addresses, addresses, batch)
    return batch
