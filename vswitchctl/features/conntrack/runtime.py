"""Create the settings and the background worker of connection tracking."""

from vswitchctl.drivers.ovsdb.zone_limits import StoredLimits
from vswitchctl.features.conntrack.revoked_connections import RevokedConnections
from vswitchctl.features.conntrack.small_fragments import SmallFragments
from vswitchctl.features.conntrack.zone_limits import ConnectionLimits
from vswitchctl.reconcile.feature_hooks import RuntimeHooks

HOOKS = RuntimeHooks(
    workers=lambda context: [RevokedConnections(context.loop, context.appctl)],
    settings=lambda context: [
        ConnectionLimits(context.appctl, context.connection_limits, StoredLimits(context.ovs_remote)),
        SmallFragments(context.appctl),
    ],
)
