"""The interface through which a feature takes part in a plan. See `vswitchctl/feature.py`."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import ClassVar, NamedTuple

from vswitchctl.feature import Hooks
from vswitchctl.model.state.domains import ObservedDomains
from vswitchctl.model.state.hosts import StoredHost
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.resources import DesiredState, Facts, ObservedOvs
from vswitchctl.model.topology import Topology
from vswitchctl.model.views.plan import ChangeView

ReadHosts = Callable[[], Mapping[str, StoredHost]]


@dataclass(frozen=True, kw_only=True)
class HostCheck:
    """The input for a feature's checks: the local part of a topology and the state of this host.

    Call the `read_*` functions only if necessary. These functions read state that can change without an
    event, so the planner cannot cache the result of a check that calls them.
    """

    topology: Topology
    facts: Facts
    ovs: ObservedOvs
    read_qdiscs: Callable[[], Mapping[str, str]]
    """Return the kind of egress qdisc that each device was given."""
    read_speeds: Callable[[Collection[str]], Mapping[str, int]]
    """Return the link speeds of the given devices, in bit/s."""
    read_max_meters: Callable[[str], int | None]
    """Return the highest meter ID of a datapath type, or None if the limit is not known yet."""


class HostPlan(NamedTuple):
    """A topology that is about to be applied or destroyed, and the resulting desired state of this host."""

    stored: Stored
    desired: DesiredState
    host: str
    domains: ObservedDomains


class ResourcePlan(NamedTuple):
    """The changes to resources that a feature manages itself, and the warnings about these resources."""

    changes: Sequence[ChangeView] = ()
    warnings: Sequence[str] = ()


@dataclass(frozen=True, kw_only=True)
class PlanHooks(Hooks):
    """The refusals, warnings and planned changes of one feature. No hook may change the host."""

    module: ClassVar[str] = "plan"

    refuse_in_cluster: Callable[[Topology, Stored | None, ReadHosts], None] = lambda *_: None
    """Raise Conflict if the hosts cannot change from the stored topology to the new topology."""

    refuse_on_host: Callable[[HostCheck], None] = lambda _: None
    """Raise Conflict if this host cannot implement the topology. The hook must not read ACLs or groups."""

    change_warnings: Callable[[Topology, Stored | None], Iterable[str]] = lambda *_: ()
    """Yield warnings about the difference between the new topology and the stored topology."""

    host_warnings: Callable[[HostPlan], Iterable[str]] = lambda _: ()
    """Yield warnings about the parts of the topology that will not work on this host."""

    plan_apply: Callable[[HostPlan], ResourcePlan] = lambda _: ResourcePlan()
    """Return the planned changes to the resources that the feature manages itself.

    The plan omits the warning that an entity is pending if this hook returns a change for that entity.
    """

    plan_destroy: Callable[[HostPlan], Iterable[ChangeView]] = lambda _: ()
    """Yield a change for each resource of the feature that destroying the topology would remove."""
