"""Delete the network devices and namespaces that vswitchctl created.

Devices are deleted first, in bulk. An object is skipped if it is no longer tagged as managed by vswitchctl.
"""

from collections.abc import Iterable, Iterator, Sequence

from vswitchctl.drivers.netlink import host_addresses, kernel, tap_plugging, underlays
from vswitchctl.drivers.netlink.parse import TAP
from vswitchctl.drivers.netlink.reader import LocatedLink, are_peers, ends_by_owner
from vswitchctl.drivers.netlink.requests import Work, refused
from vswitchctl.model.state.changes import Change, Kind
from vswitchctl.model.state.resources import ROOT


class Remover(Work):
    """Deletes devices and namespaces if they still exist and are tagged as managed by vswitchctl."""

    def run(self, changes: Sequence[Change]) -> None:
        tap_plugging.restore_taps(self, [change for change in changes if change.kind is Kind.TAP])
        underlays.clear_underlays(self, [change for change in changes if change.kind is Kind.UNDERLAY])
        namespace_changes = [change for change in changes if change.kind is Kind.NAMESPACE]
        device_changes = [
            change for change in changes if change.kind not in (Kind.TAP, Kind.UNDERLAY, Kind.NAMESPACE)
        ]
        doomed_namespaces = {str(change.key) for change in namespace_changes}
        doomed_devices = self._find_devices(device_changes, doomed_namespaces)
        safe_to_delete = host_addresses.restore_host_addresses(self, doomed_devices)
        self.delete(safe_to_delete)
        self.done(len(device_changes))
        for change in namespace_changes:
            self._delete_namespace(change)
        self.done(len(namespace_changes))

    def _find_devices(
        self, changes: Sequence[Change], doomed_namespaces: set[str]
    ) -> dict[LocatedLink, Change | None]:
        """Map each device that must be deleted to the change that asks for it."""
        # Devices that a crash left half-configured are deleted too. They belong to no change.
        to_delete: dict[LocatedLink, Change | None] = dict.fromkeys(self.unfinished())
        ends = ends_by_owner(self.host.contents)
        for change in changes:
            devices: Iterable[LocatedLink] = ()
            if change.kind is Kind.LINUX_BRIDGE:
                devices = self._find_bridge(change)
            elif change.kind is Kind.BRIDGE:
                devices = self._find_switch_device(change)
            elif change.kind is Kind.VETH:
                devices = self._choose_ends_to_delete(ends.get(str(change.key), []), doomed_namespaces)
            elif change.kind is Kind.TUN:
                devices = self._find_tun(change)
            for device in devices:
                to_delete[device] = change
        return to_delete

    def _find_bridge(self, change: Change) -> Iterator[LocatedLink]:
        link = self.host.link(ROOT, str(change.key))
        if link is not None and link.kind == "bridge" and link.owner == change.owner:
            yield LocatedLink(ROOT, link)

    def _find_switch_device(self, change: Change) -> Iterator[LocatedLink]:
        """Yield the TAP device of a removed Open vSwitch bridge. Such a device never has a tag."""
        link = self.host.link(ROOT, str(change.key))
        if link is not None and link.kind == TAP and not link.alias:
            yield LocatedLink(ROOT, link)

    def _find_tun(self, change: Change) -> Iterator[LocatedLink]:
        """Yield the TUN device to delete, if it still exists and belongs to vswitchctl.

        The device is deleted explicitly, even if its namespace is being deleted. A running process could
        otherwise keep both alive.
        """
        link = self.host.link(str(change.key), change.observed.name)
        if link is not None and link.tun is not None and link.marked == change.owner:
            yield LocatedLink(str(change.key), link)

    def _choose_ends_to_delete(
        self, ends: Sequence[LocatedLink], doomed_namespaces: set[str]
    ) -> Sequence[LocatedLink]:
        """Choose which interfaces to delete in order to remove a veth pair.

        Deleting one interface of an intact pair removes both. Interfaces are skipped if their namespace is
        about to be deleted. Their peers are still deleted explicitly, because a running process can keep a
        deleted namespace alive.
        """
        staying = [end for end in ends if end.namespace not in doomed_namespaces]
        is_pair = len(ends) == 2 and are_peers(ends[0], ends[1], self.host.contents)
        return staying[:1] if is_pair else staying

    def _delete_namespace(self, change: Change) -> None:
        name = str(change.key)
        contents = self.host.contents.get(name)
        owner = contents.owner if contents is not None else self.host.names.get(name)
        # An external namespace belongs to another program, so the driver only stops following it.
        if change.observed is not None and change.observed.external:
            self.host.dropped.add(name)
            return
        if owner != change.owner:
            return
        self.touched.add(name)
        # Ask the driver to close its sockets in this namespace, so that the kernel can destroy it.
        self.host.dropped.add(name)
        try:
            kernel.delete_namespace(name)
        except FileNotFoundError:
            return
        except OSError as error:
            self.fail(change, refused(change, error))
