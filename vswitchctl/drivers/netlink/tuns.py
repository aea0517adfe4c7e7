"""Create TUN devices in the network namespaces that vswitchctl manages.

vswitchctl first creates a device, and then writes an ownership tag into its interface alias. A crash between
these steps leaves the device untagged. An untagged TUN device is therefore reused if it has the expected
name.
"""

from collections.abc import Sequence
from contextlib import closing
from functools import partial

from pyroute2.netlink.rtnl.ifinfmsg import ifinfmsg

from vswitchctl.drivers.netlink import kernel, message
from vswitchctl.drivers.netlink.addresses import set_addresses
from vswitchctl.drivers.netlink.channel import Channel
from vswitchctl.drivers.netlink.pyroute2_calls import decode_reply
from vswitchctl.drivers.netlink.requests import Batch, Work, refused
from vswitchctl.drivers.netns import run_in_namespace
from vswitchctl.model.state.changes import Change
from vswitchctl.model.state.resources import TunSpec


def must_recreate(observed: TunSpec, wanted: TunSpec) -> bool:
    """Return whether a TUN device must be deleted and created again.

    That is necessary to rename the device, or to remove its owner UID. The kernel cannot remove the owner UID
    from an existing TUN device.
    """
    return observed.name != wanted.name or (observed.user is not None and wanted.user is None)


def has_program(namespace: str, device: str) -> bool | None:
    """Check whether a program has a TUN device open, or return None if none ever had. Raises OSError.

    The device has a carrier only while it is open (tun_set_iff and __tun_detach in drivers/net/tun.c).
    """

    def read_link() -> bytes:
        with closing(Channel(0)) as channel:
            return channel.ask(message.get_link(channel.index(device)))

    link = decode_reply(ifinfmsg, run_in_namespace(namespace, read_link))
    return bool(link.get_attr("IFLA_CARRIER")) if link.get_attr("IFLA_CARRIER_UP_COUNT") else None


def configure_tuns(work: Work, changes: Sequence[Change]) -> None:
    """Create or update the TUN device of each namespace in `changes`."""
    for change in changes:
        namespace = str(change.key)
        spec = change.desired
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
            run_in_namespace(namespace, partial(_ensure_tun, spec, change.observed))
            index = work.host.channels[namespace].index(spec.name)
        except OSError as error:
            work.fail(change, refused(change, error))
            continue
        work.send(namespace, _settings_batch(change, spec, index))
    work.done(len(changes))


def _ensure_tun(spec: TunSpec, observed: TunSpec | None) -> None:
    """Create the TUN device or correct its owning user, and turn on IP forwarding.

    A device that is already correct is not opened, because another program may have it open.
    """
    if observed is None or must_recreate(observed, spec) or observed.user != spec.user or not observed.kept:
        kernel.create_tun(spec.name, spec.user)
    kernel.enable_forwarding()


def _settings_batch(change: Change, spec: TunSpec, index: int) -> Batch:
    batch = Batch()
    batch.add(change, message.set_link(spec.name, alias=spec.owner.alias, up=True, mtu=spec.mtu))
    addresses = frozenset[str]()
    if change.observed is not None and not must_recreate(change.observed, spec):
        addresses = change.observed.addresses
    set_addresses(change, index, spec.addresses, addresses, batch)
    return batch
