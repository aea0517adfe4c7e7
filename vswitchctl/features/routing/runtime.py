"""Background work of routing: announce the IP addresses that have moved to another MAC address."""

from vswitchctl.features.routing.announcements import MovedAddresses
from vswitchctl.features.routing.local_gateways import LocalGateways
from vswitchctl.features.routing.new_vm_gateways import NewVmGateways
from vswitchctl.reconcile.feature_hooks import RuntimeHooks

HOOKS = RuntimeHooks(
    announcements=lambda context: [MovedAddresses(context.state_dir), LocalGateways(), NewVmGateways()]
)
