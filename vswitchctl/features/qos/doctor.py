"""Check that the QoS queues in the Open vSwitch database also exist in the kernel."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from vswitchctl.diagnostics.doctor.feature_hooks import DoctorHooks, HostCheck
from vswitchctl.model.state.host_facts import HostFacts
from vswitchctl.model.views.doctor import FindingView
from vswitchctl.text.plurals import counted

_finding = partial(FindingView, area="switch", check="queues")


def findings(facts: HostFacts) -> Iterator[FindingView]:
    """Report whether the QoS queues of the ports exist in the kernel.

    Open vSwitch does not notice if a qdisc that it created is deleted. The check reports nothing if no port
    has queues.
    """
    for device, queue in sorted(facts.queued.items()):
        if not queue:
            yield _finding(
                level="error",
                found=(
                    f"port {device} has lost its queues, so its guaranteed and maximum rates are not enforced"
                ),
                remedy=f"to make the daemon create the queues again, run: ovs-vsctl clear Port {device} qos",
            )
    if facts.queued and all(facts.queued.values()):
        yield _finding(
            level="ok",
            found=f"the QoS queues of {counted(len(facts.queued), 'port')} exist in the kernel, as expected",
        )


HOOKS = DoctorHooks(checks=(HostCheck(findings, order=80),))
