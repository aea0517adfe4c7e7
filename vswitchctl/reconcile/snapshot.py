"""Define the data that the reconcile loop exchanges with other threads.

The loop publishes its state as a `Snapshot`. Background threads send their results to the loop as key-value
pairs. Each key is a `Fact` object.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Final, cast

from vswitchctl.compiler.cache import SameObjects
from vswitchctl.model.state.domains import VmAdmission
from vswitchctl.model.state.gateways import Election
from vswitchctl.model.state.holders import InstalledHolders
from vswitchctl.model.state.link_verdicts import LinkVerdicts
from vswitchctl.model.state.target_probes import ProbeKey
from vswitchctl.model.state.uplink_findings import UplinkFindings
from vswitchctl.reconcile.host_setting import Attempt
from vswitchctl.reconcile.passes import Pass, PassStep
from vswitchctl.reconcile.watchdog import Activity


@dataclass(frozen=True, eq=False)
class Fact[Value]:
    """A key under which a background thread publishes a value to the reconcile loop.

    For example, a set of conntrack zones is published under the key TRANSFERRED_ZONES. Each key must have
    only one publishing thread. A published value must not be modified.
    """

    description: str
    default: Value

    def value_in(self, facts: SubmittedFacts) -> Value:
        """Look up this key in `facts`, and return its value. Return `self.default` if the key is missing."""
        return cast(Value, facts.get(self, self.default))


SubmittedFacts = Mapping[Fact[Any], object]

TRANSFERRED_ZONES: Final = Fact("conntrack zones with connections from another host", frozenset[int]())
PREDICTED_TOPOLOGIES: Final = Fact("topologies after the running migrations", SameObjects(()))
VM_ADMISSION: Final = Fact("VMs that may also run on another host", VmAdmission())
FAILED_PROBES: Final = Fact("health checks that the targets of port forwards fail", frozenset[ProbeKey]())
ELECTIONS: Final = Fact[Mapping[str, Election]]("the state of this host in the elections of gateways", {})
UPLINK_FINDINGS: Final = Fact[UplinkFindings]("the faults that the probes on physical LANs have located", {})


@dataclass(frozen=True, slots=True)
class Snapshot:
    """The state of a host's reconcile loop at one moment. Any thread may keep and read a snapshot."""

    last_pass: Pass = field(default_factory=Pass)
    """The result of the last completed reconcile pass.

    While the reconcile loop is stuck, the result is flagged as outdated (`stale`).
    """
    step: PassStep = field(default_factory=PassStep)
    """The progress of the reconcile pass that is currently running."""
    facts: SubmittedFacts = field(default_factory=dict)
    verdicts: LinkVerdicts = field(default_factory=LinkVerdicts)
    """The links, tunnels and uplinks of this host that were unusable in the last reconcile pass."""
    rerouted: Mapping[str, tuple[float, ...]] = field(default_factory=dict)
    """The monotonic times of the latest changes of each topology's paths."""
    holders: InstalledHolders = field(default_factory=InstalledHolders)
    """The holders whose connections, learned flows and counters are on the switch."""
    settings: Mapping[type, Attempt] = field(default_factory=dict)
    """The last attempt to apply each host setting, by the setting's class."""
    dirty_bridges: int = 0
    """The number of bridges whose OpenFlow flows must be read from the switch again."""
    hang: Activity | None = None
    """Describes what the reconcile loop was doing when it got stuck. None if the loop is not stuck."""

    def fact[Value](self, fact: Fact[Value]) -> Value:
        """Return the latest value that a background thread has sent for the key `fact`.

        Return `fact.default` if no value has been sent.
        """
        return fact.value_in(self.facts)
