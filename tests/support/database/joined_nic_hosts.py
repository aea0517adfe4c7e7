"""A host that reports one VM to a real intent database. The test sets the state of the VM."""

from types import SimpleNamespace
from typing import Any, cast

from vswitchctl.diagnostics.telemetry.journal import Journal
from vswitchctl.features.libvirt_networks.joined_nic_reports import JoinedNicReporter
from vswitchctl.intent.database import IntentDatabase
from vswitchctl.model.state.domains import Domain, DomainInterface, ObservedDomains

DOMAIN, MAC = "uuid-1", "52:54:00:00:00:ab"


class JoinedNicHost(JoinedNicReporter):
    """The daemon's `JoinedNicReporter` without its threads."""

    def __init__(self, host: str, store: IntentDatabase) -> None:
        self.observed = ObservedDomains()
        self.journal = Journal()
        domains = SimpleNamespace(read=lambda: self.observed, has_left=lambda uuid: False)
        loop = cast(Any, SimpleNamespace(domains=domains))
        super().__init__(host, store, loop, self.journal.record)

    def set_state(self, state: str | None) -> None:
        """Set the state of the domain in libvirt. None means that the domain is not defined."""
        nic = DomainInterface(MAC, "network", source="web")
        domain = Domain("qemu:///system", "vm1", DOMAIN, state or "", state == "running", (nic,))
        self.observed = ObservedDomains((domain,) if state else (), ())

    def report(self) -> float | None:
        """Run one step, as the daemon does after each change. Return the seconds until the next step."""
        return self._report()
