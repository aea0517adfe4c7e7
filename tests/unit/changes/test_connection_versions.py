"""A plan judges the path of an open connection in the connection's own IP version."""

from tests.support.samples.changed_shop import stored
from vswitchctl.changes.feature_hooks import HostChange
from vswitchctl.features.conntrack.changed_paths import NO_RISK
from vswitchctl.features.conntrack.losses import Losses
from vswitchctl.features.conntrack.open_connections import OpenConnection, Sockets
from vswitchctl.features.conntrack.plan_connections import Verdicts
from vswitchctl.model.state.conntrack import Connection, Ends

SITE = """\
name: site
networks:
  web: {subnets: [10.1.0.0/24, "fd00:1::/64"], gateway: [10.1.0.1, "fd00:1::1"]}
routers:
  edge: {networks: [web], routes: []}
nodes:
  br0: {kind: bridge}
  a: {kind: namespace, bridge: br0, interfaces: {e: {network: web, ip: [10.1.0.8/24, "fd00:1::8/64"]}}}
  b:
    {kind: namespace, bridge: br0,
     interfaces: {e: {network: web, ip: [10.1.0.9/24, "fd00:1::9/64"], acls: b}}}
acls:
  b: [{direction: in, action: allow, from: any}]
"""


def connection(client, server):
    entry = Connection("tcp", Ends(client, server, 40000, 22), Ends(server, client, 22, 40000), 1)
    return OpenConnection(entry, Sockets("tcp", client, 40000, server, 22), "a:e", "b:e", end="b:e")


def test_the_loss_of_ipv6_cuts_no_connection_over_ipv4():
    text = SITE.replace("from: any", "from: 0.0.0.0/0")
    before = stored(SITE)
    after = stored(text.replace("routes: []", "routes: [{to: 10.5.0.0/16, via: 10.1.0.8}]"))
    connections = [connection("10.1.0.8", "10.1.0.9"), connection("fd00:1::8", "fd00:1::9")]
    change = HostChange(before, after, loop=None)
    verdicts = Verdicts(change, Losses(change.rewiring), lambda _: NO_RISK, connections)
    assert [sockets.source for sockets in verdicts.cut] == ["fd00:1::8"]
    assert not verdicts.doubtful
