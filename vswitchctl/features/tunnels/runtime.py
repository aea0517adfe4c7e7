"""Keep the WireGuard device of the encrypted tunnels configured."""

from vswitchctl.features.tunnels.encryption.device import WireGuardDevice
from vswitchctl.reconcile.feature_hooks import RuntimeHooks

HOOKS = RuntimeHooks(settings=lambda context: [WireGuardDevice(context.store, context.state_dir)])
