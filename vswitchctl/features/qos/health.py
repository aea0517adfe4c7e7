"""Check that the QoS queues in the Open vSwitch database also exist in the kernel."""

from collections.abc import Iterator
from functools import partial

from vswitchctl.diagnostics.health.check import check_facts
from vswitchctl.diagnostics.health.feature_hooks import FeatureHealth, HealthHooks
from vswitchctl.model.faults import Fault
from vswitchctl.model.state.host_facts import HostFacts
from vswitchctl.model.views.health import Health
from vswitchctl.runtime.plurals import counted
from vswitchctl.shell_words import shell_word

_fault = partial(Fault, area="switch", check="queues")


def find_faults(facts: HostFacts) -> Iterator[Fault]:
    """Report whether the QoS queues of the ports exist in the kernel.

    Open vSwitch does not notice if a qdisc that it created is deleted. The check reports nothing if no port
    has queues.
    """
    for device, queue in sorted(facts.queued.items()):
        if not queue:
            yield _fault(
                severity=Health.DOWN,
                reason=(
                    f"port {device} has lost its queues, so its guaranteed and maximum rates are not enforced"
                ),
                remedy="to make the daemon create the queues again, run: "
                f"ovs-vsctl clear Port {shell_word(device)} qos",
            )
    if facts.queued and all(facts.queued.values()):
        yield _fault(
            severity=Health.OK,
            reason=f"the QoS queues of {counted(len(facts.queued), 'port')} exist in the kernel, as expected",
        )


HOOKS = HealthHooks(lambda _: FeatureHealth((check_facts(find_faults, order=80),)))
