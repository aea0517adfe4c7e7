"""Delete the keys of the hubs when this host is purged."""

from vswitchctl.features.vpn.hub_keys import HubKeys
from vswitchctl.reconcile.purge import PurgeHooks

HOOKS = PurgeHooks(delete_files=lambda state_dir: HubKeys(state_dir).delete_all())
