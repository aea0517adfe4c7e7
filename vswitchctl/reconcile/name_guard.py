"""Keep a topology from taking a device or a namespace that another topology holds and still needs.

Claims do not cover generated names, so two stored topologies can need the same name. Its holder keeps it.
"""

from collections.abc import Iterable, Iterator
from functools import cached_property

from vswitchctl.model.entity_id import Section
from vswitchctl.model.state.changes import Action, Change, Failure, Kind
from vswitchctl.model.state.resource_names import describe_name, name_users, needed_names
from vswitchctl.model.state.resources import DesiredState, ObservedNetlink, ObservedOvs, Owner


class NameGuard:
    """Judges the changes of one reconcile pass, from the state at its start."""

    def __init__(self, desired: DesiredState, netlink: ObservedNetlink, ovs: ObservedOvs) -> None:
        self._desired = desired
        self._netlink = netlink
        self._ovs = ovs
        self._granted: dict[str, Owner] = {}

    def refuse(self, changes: Iterable[Change]) -> Iterator[Failure]:
        """Yield a failure for each change that needs another topology's name, and grant all other names."""
        for change in changes:
            if change.action is Action.REMOVE or self._is_exempt(change):
                continue
            names = needed_names(change.kind, change.key, change.desired)
            problems = [problem for name in names if (problem := self.find_problem(name, change.owner))]
            if problems:
                yield Failure(change, problems[0])
            else:
                self._granted.update(dict.fromkeys(names, change.owner))

    def find_problem(self, name: str, user: Owner) -> str:
        """Return the reason why an object cannot have a name, or ''."""
        holder = self._granted.get(name) or self._observed_holder(name)
        if holder is None or holder.topology == user.topology:
            return ""
        is_needed = holder.topology in self._desired.faults or (name, holder.topology) in self._needed
        if not is_needed:
            return ""
        return (
            f"{describe_name(name)} belongs to {holder.text}; rename the object in one of the two topologies"
        )

    def _is_exempt(self, change: Change) -> bool:
        """Check for the port of a VM, whose device libvirt assigns, or of the underlay, which is shared."""
        is_vm_port = change.kind is Kind.PORT and change.desired.vif is not None
        return is_vm_port or Section.HOSTS.has(change.owner.entity)

    def _observed_holder(self, resource: str) -> Owner | None:
        kind, _, name = resource.partition(":")
        owned = self._netlink.owned
        if kind == "netns":
            return owned.namespaces[name].owner if name in owned.namespaces else None
        if name in owned.taps:
            return owned.taps[name].owner
        # A port holds the name of a missing device, because it would open the next device of that name.
        return self._netlink.devices.get(name) or self._ovs.names.get(name)

    @cached_property
    def _needed(self) -> set[tuple[str, str]]:
        users = name_users(self._desired.netlink, self._desired.ovs)
        return {(name, owner.topology) for name, owner in users}
