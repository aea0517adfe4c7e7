"""The API's status summary for all hosts and topologies, with problems grouped by root cause."""

from typing import Literal

from pydantic import Field

from vswitchctl.model.views.common import View
from vswitchctl.model.views.health import HealthView
from vswitchctl.model.views.interruptions import InterruptionView
from vswitchctl.model.views.warnings import WarningView

Severity = Literal["down", "degraded", "unknown"]


class ProblemView(View):
    """A problem: one root cause, together with the faults that result from that cause."""

    cause: str = Field(
        description="The identifier of the problem. The identifier does not change while the problem exists."
    )
    kind: str = Field(
        description=(
            "The kind of problem. For a faulty component, the value is the component type, such as "
            "'uplink'. The value 'sync' means that a host's configuration differs from the topology. "
            "The value 'doctor' means that `vswitchctl doctor` found an error."
        )
    )
    severity: Severity
    reason: str
    remedy: str
    hosts: tuple[str, ...] = Field((), description="The hosts that report the problem.")
    topology: str = ""
    entity: str = ""
    source: str | None = Field(
        None, description="The 'file:line' that declares the affected topology object, if known."
    )
    consequences: tuple[str, ...] = Field((), description="The other faults that result from the same cause.")
    explains: tuple[str, ...] = Field((), exclude=True)
    """The causes that follow from this one. Only the daemon's own log needs this field and the next."""
    conditions: tuple[str, ...] = Field((), exclude=True)
    """Codes and names that change when the nature of the problem does."""
    endpoints: int = Field(
        0, description="The number of endpoints that depend on the faulty parts, and so may be affected."
    )


class PartCount(View):
    """Counts of the working and faulty network components of one kind, such as uplinks."""

    kind: str
    total: int
    working: int
    faulty: int = Field(description="The number of parts whose health is 'down', 'degraded' or 'unknown'.")
    degraded: int = Field(0, description="The number of parts in `faulty` that are only degraded.")
    inactive: int = 0
    unchecked: int = Field(
        0, description="The number of parts that cannot be checked, for example because their host is down."
    )


class HostInMaintenance(View):
    """A host in maintenance. Its absence is not a problem, unless traffic must pass through it."""

    name: str
    reachable: bool
    reason: str = Field(description="The state of the host, with the VMs and namespaces of an absent host.")


class PendingRollback(View):
    """A change that awaits its confirmation, and what its automatic rollback would interrupt now."""

    topology: str
    generation: int
    interruptions: tuple[InterruptionView, ...] = ()


class StatusView(View):
    """The overall status of the site, with all current problems."""

    healthy: bool = Field(description="True if no problem was found on any host or in any topology.")
    problems: tuple[ProblemView, ...] = Field(
        (),
        description=(
            "The current problems, ordered by the number of affected endpoints, and then by their severity."
        ),
    )
    subjects: tuple[str, ...] = Field(
        (), description="The objects that the parameter `name` has selected, such as 'shop/nodes/web1'."
    )
    topologies: int = 0
    topologies_in_sync: int = 0
    parts: tuple[PartCount, ...] = ()
    unchecked: tuple[HealthView, ...] = Field(
        (), description="The parts of the network whose health the daemon cannot check."
    )
    audited: tuple[str, ...] = Field(
        (), description="The interfaces whose ACLs are not enforced, because they are in audit mode."
    )
    maintenance: tuple[HostInMaintenance, ...] = ()
    unconfirmed: tuple[str, ...] = Field(
        (), description="The changes that are rolled back unless you confirm them, each with its deadline."
    )
    rollbacks: tuple[PendingRollback, ...] = Field(
        (), description="The effect of the rollback of each entry of `unconfirmed`, in the same order."
    )
    warnings: int = Field(
        0, description="The number of warnings from `vswitchctl doctor`. Warnings do not count as problems."
    )
    warning_checks: dict[str, tuple[str, ...]] = Field(
        default_factory=dict, description="The checks that have given these warnings, each with its hosts."
    )
    warning_details: tuple[WarningView, ...] = Field(
        (), description="These warnings, with the most serious first."
    )
    accepted_warnings: tuple[WarningView, ...] = Field(
        (), description="The accepted warnings, which the other fields omit."
    )
