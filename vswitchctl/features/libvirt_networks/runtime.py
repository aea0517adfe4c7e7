"""Run the background tasks for libvirt networks.

The tasks define the networks, report the attached VM NICs, set MTUs and publish DHCP leases.
"""

from __future__ import annotations

from collections.abc import Iterator

from vswitchctl.features.libvirt_networks.device_mtus import DeviceMtus
from vswitchctl.features.libvirt_networks.leases import LeasePublisher
from vswitchctl.features.libvirt_networks.membership import REFUSED_NETWORKS, Membership
from vswitchctl.features.libvirt_networks.network_state import network_states
from vswitchctl.memo import Latest
from vswitchctl.model.state.members import libvirt_names
from vswitchctl.reconcile.feature_hooks import BackgroundWorker, RuntimeContext, RuntimeHooks
from vswitchctl.reconcile.host_state import EntityStatus, StatusInputs
from vswitchctl.topology.queries.desired_libvirt_networks import list_desired_libvirt_networks


def create_workers(context: RuntimeContext) -> Iterator[BackgroundWorker]:
    membership = Membership(
        host=context.loop.host,
        store=context.store,
        loop=context.loop,
        record_event=context.record_event,
    )
    context.subscribe(membership.wake)
    yield membership
    yield DeviceMtus(context.store.read, context.loop)
    yield LeasePublisher(context.store.read, context.loop)


class NetworkStatus:
    """Reports libvirt networks that are not defined yet, and VM NICs that could not join a network."""

    def __init__(self) -> None:
        self._own_networks = Latest(list_desired_libvirt_networks)

    def __call__(self, inputs: StatusInputs) -> EntityStatus:
        topologies = [
            stored for stored in inputs.intent.values() if stored.members or libvirt_names(stored.topology)
        ]
        if inputs.domains is None or not topologies:
            return {}, {}
        return network_states(
            wanted=self._own_networks(inputs.host, *topologies),
            uris=inputs.domains.uris,
            domains=inputs.domains.read(),
            stored=topologies,
            refused=REFUSED_NETWORKS.value_in(inputs.facts),
        )


HOOKS = RuntimeHooks(workers=create_workers, status_reporter=NetworkStatus)
