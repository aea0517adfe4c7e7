"""Send netlink requests in batches, record which changes fail, and delete devices in bulk."""

import errno
import secrets
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field

from vswitchctl.drivers.netlink import message
from vswitchctl.drivers.netlink.host_filters import HostFilters
from vswitchctl.drivers.netlink.namespace_cache import HostNamespaces
from vswitchctl.drivers.netlink.reader import LocatedLink
from vswitchctl.model.state.changes import Change, Failure

DELETION_GROUPS = range(0x76000100, 0x7F000000)
"""The range of interface group IDs (IFLA_GROUP) that are used to delete many devices at once.

The driver moves the devices into one group and then deletes the group. The IDs are large, to avoid the groups
that administrators use.
"""


@dataclass(slots=True)
class Batch:
    """A batch of netlink requests for one network namespace.

    Each request is stored with the configuration change that it implements, so that an error can name that
    change.
    """

    changes: list[Change] = field(default_factory=list)
    requests: list[bytes] = field(default_factory=list)
    tolerated: list[frozenset[int]] = field(default_factory=list)
    parts: list[str] = field(default_factory=list)

    def add(self, change: Change, request: bytes, tolerated: Iterable[int] = (), part: str = "") -> None:
        """Append a request to the batch.

        `tolerated` lists the errno values that count as success. `part` describes the request in error
        messages, for example 'address 10.1.0.1/24'.
        """
        self.parts.append(part)
        self.changes.append(change)
        self.requests.append(request)
        self.tolerated.append(frozenset(tolerated))


class Work:
    """Tracks the failures and the modified namespaces during one call of `NetlinkDriver.apply`."""

    def __init__(self, host: HostNamespaces, filters: HostFilters, progress: Callable[[int], None]) -> None:
        self.host = host
        self.filters = filters
        self.touched: set[str] = set()
        self._progress = progress
        self._failed: dict[int, Failure] = {}

    def failures(self) -> list[Failure]:
        return list(self._failed.values())

    def fail(self, change: Change, text: str) -> None:
        """Record that a change has failed. Only its first error is kept, as later errors follow from it."""
        self._failed.setdefault(id(change), Failure(change, text))

    def has_failed(self, change: Change) -> bool:
        return id(change) in self._failed

    def not_failed(self, changes: Iterable[Change]) -> Iterator[Change]:
        """Yield the changes that have not failed so far."""
        return (change for change in changes if id(change) not in self._failed)

    def done(self, count: int) -> None:
        """Report that `count` more changes have been processed."""
        if count:
            self._progress(count)

    def send(
        self,
        namespace: str,
        batch: Batch,
        describe_error: Callable[[Change, OSError, str], str] | None = None,
    ) -> None:
        """Send a batch and record its failures. `describe_error` replaces the default error message."""
        if not batch.requests:
            return
        self.touched.add(namespace)
        replies = self.host.channels[namespace].run(batch.requests)
        describe = describe_error or refused
        rows = zip(batch.changes, replies, batch.tolerated, batch.parts, strict=True)
        for change, error, tolerated, part in rows:
            if error is not None and error.errno not in tolerated:
                self.fail(change, describe(change, error, part))

    def unfinished(self) -> Iterator[LocatedLink]:
        """Yield the half-configured devices that a crash of the daemon has left behind."""
        for namespace, contents in self.host.contents.items():
            for link in contents.links.values():
                if link.unfinished:
                    yield LocatedLink(namespace, link)

    def delete(self, doomed: Mapping[LocatedLink, Change | None]) -> None:
        """Delete the given devices with one bulk request per namespace.

        The kernel then waits for one RCU grace period (31 ms) per namespace instead of per device. `doomed`
        maps each device to the change that fails if the deletion fails, or to None for a leftover device.
        """
        by_namespace: dict[str, dict[str, Change | None]] = defaultdict(dict)
        for located, change in doomed.items():
            by_namespace[located.namespace][located.link.name] = change
        # Process the root namespace first. Its name is '', so sorting puts it at the front.
        # When the kernel deletes a veth interface, it deletes the peer too, even in another namespace.
        for namespace in sorted(by_namespace):
            self._delete_in(namespace, by_namespace[namespace])

    def _delete_in(self, namespace: str, names: Mapping[str, Change | None]) -> None:
        self.touched.add(namespace)
        group = self._free_group(namespace)
        requests = [message.set_link(name, group=group) for name in names]
        *group_errors, delete_error = self.host.channels[namespace].run(
            [*requests, message.delete_group(group)]
        )
        for change, group_error in zip(names.values(), group_errors, strict=True):
            error = group_error or delete_error
            if change is not None and error is not None and error.errno != errno.ENODEV:
                self.fail(change, refused(change, error))

    def _free_group(self, namespace: str) -> int:
        contents = self.host.contents.get(namespace)
        used = {link.group for link in contents.links.values()} if contents is not None else set()
        while True:
            group = secrets.choice(DELETION_GROUPS)
            if group not in used:
                return group


def refused(change: Change, error: OSError, part: str = "") -> str:
    subject = f"{part} of {change.kind}" if part else change.kind
    return f"the kernel refused {subject} '{change.name}': {error.strerror}"
