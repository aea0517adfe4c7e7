"""VXLAN and Geneve tunnels between hosts, and the underlay network that carries them.

VXLAN or Geneve tunnels carry networks across the hosts' own IP network, the *underlay*. The kernel datapath
can use any address of the host as the *tunnel endpoint*, whereas the userspace datapath needs a bridge,
routes and protection of its own.

Userspace datapath
------------------
This datapath terminates tunnels only at addresses of its own bridges, so all topologies of a host share an
*underlay bridge* with the underlay device as a port. Its internal device has the same IP and MAC address as
that port, but stays down, because only `ovs-vswitchd` uses it.

The datapath receives only copies of packets, so the host can keep using the device directly. Its network thus
survives the end of `ovs-vswitchd`, and the daemon has no routes to move or to restore after a crash. In
return, the kernel sees the tunnel packets too, and answers about one per second with an ICMP "port
unreachable", to which no program reacts.

`ovs-vswitchd` copies the kernel's routes, but these lead through the device instead of the bridge. The daemon
therefore gives it a route for each remote endpoint, and again after each restart.

Whenever a device such as a TAP is created or deleted, `ovs-vswitchd` deletes and recreates its copies
(`route_table_reset` in `lib/route-table.c`). A datapath flow that is revalidated at that moment drops packets
for some tens of milliseconds.

`drivers/tunnel_routes.py` explains how incoming packets are protected from that. Outgoing packets cannot be
protected, because Open vSwitch sends them only while it has a local route to the tunnel's `local_ip`. Without
that option, it would choose the source address itself and accept tunnel packets for any address of the host.

Failover
--------
Tunnels and the links between the bridges of one host fail over in the same way. Open vSwitch monitors each
tunnel with BFD, and a new session has 5 seconds to come up. If a tunnel of an overlay fails, one of its two
bridges leaves the mesh, and up to two bridges that it still reaches relay all of its traffic. Any other
failed link, or a bridge without such a relay, stays in the graph at a prohibitive cost, because the link may
only be starting.

Hosts that disagreed about the working links could forward a broadcast in a loop. Each host therefore
publishes its failures in the intent database, and all of them reroute only by what is stored there. A host
first updates the bridges whose links leave a spanning tree, so that the old and the new tree form no loop
among its own bridges.

Every unusable link, tunnel and uplink gets one *verdict*, so that the reports, the elections of gateways and
the health checks cannot disagree.

Pings serve only to explain a failure and to measure the path MTU. A host that has lost all its tunnels
reports itself as the cause, so that its peers' faults appear as consequences.

Recovery without the database
-----------------------------
A host that cannot withdraw a report keeps avoiding the part, because the other hosts still send along the
detour. If the part is its last path, however, it follows its own verdicts once the report is half a second
overdue. It does so only if it then passes broadcasts between no two ports that the recorded trees keep apart,
so any number of such hosts add no loop. Meanwhile, it steps back in the elections of gateways, because its
peers may not count it.

`reconcile/flap_damping.py` explains how a flapping link is kept out of use, and `features/links/__init__.py`
the links within one host.
"""
