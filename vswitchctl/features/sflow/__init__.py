"""Send packet samples and port counters to sFlow collectors.

The sFlow agent of Open vSwitch samples and sends packets by itself, so the feature needs no flows and works
while the daemon is stopped. It takes its samples from every port of a bridge, so on a shared NIC they include
the host's own traffic.

Open vSwitch samples a packet only on the first bridge, and not behind a patch port, so the bridge of a bond
gets its own sFlow row. The underlay bridge gets none, because all topologies share it.

A plan refuses to replace a row without the bridge's ownership mark. If such a row replaces the managed one
later, the bridge is `failed` until you remove that row or the key `sflow`.

`ovs-vswitchd` connects its UDP sockets only when it is reconfigured. Without a route at that moment, as
during a boot, sFlow stays off, and after a change of address the sockets keep the old one. A host setting
therefore looks up the source address for each collector every 5 seconds. It writes changes to the row, which
makes `ovs-vswitchd` open its sockets again.
"""
