"""Trace the path of a packet through the switches, and explain why packets are delivered or dropped.

A trace must agree with real packets, so vswitchctl has no second model of the flows. It leaves all matching
to the command `ofproto/trace` of Open vSwitch, and only joins and explains the results.

The conversation
----------------
A trace is a list of packets, which the code calls *legs*: ARP or neighbour discovery, the request, the same
resolution for the receiver, and the reply. Each leg arrives, is lost, or is handed over to an uplink, a Linux
bridge, a host or a controller.

- `exchange.py` builds the request, and chooses the end that replies.
- `conversation.py`, which `verify` uses too, resolves a next hop, and builds the reply from the frame that
  has left.
- `switching.py` follows one packet through the flows and the faults.
- `reception.py` lets its receiver or a host object to it.
- `conclusion.py` gives the verdict, which nothing changes afterwards.

The first lost leg decides. On managed bridges, lost ARP counts only if the request and the reply would pass,
because their own drop says more. The legs form a `Transcript`, which refuses a success that has neither a
reply nor a reason for lacking one. The ARP of a machine outside the topology is not followed, and so belongs
to the condition that this machine answers.

A feature changes a path through the hooks `translate`, `admit`, `receive` and `relay` in its `trace.py`. With
these, `through_host` continues a trace from one router to the next.

The first hop
-------------
The trace takes a sender's routes from `topology/queries/endpoint_routes.py`, as the compiler and the
assertions do, and adds likely ones, such as an advertised default route. `namespace_state.py` then asks the
local namespaces at both ends for their real addresses, routes, permanent neighbour entries and dropping
chains. It does not see their NAT, tc filters or sysctls.

Across links and conntrack
--------------------------
`ofproto/trace` stops at veth pairs, tunnels and conntrack, so the daemon continues with another trace, which
after conntrack is `ofproto/trace-packet-out` with a `resubmit`. The option `--ct-next` would not do, because
it sets only `ct_state`, and rules also match on the ports and the mark of the connection.

The lookups show only the final headers of a run, so each copy's headers come from the datapath actions. If
the copies differ, `dpif/show` assigns them to their ports.

Across a physical LAN
---------------------
A frame that leaves through an uplink continues on the host that has its destination MAC address. The
addresses for NAT move with the active gateway host, so the trace offers such a frame to the hosts in failover
order, and follows the first whose flows route or translate it. The verdict is `unknown` if none does, or if
the address is a virtual MAC address of an endpoint on another host.

Unresolved addresses
--------------------
If a router has not learned an undeclared address, the trace continues to the LANs of the network and says so.
The verdict on a request is `unknown` if the router lacks an entry for a virtual IP or a neighbour. A stale
entry counts as none, because it outlives its machine by hours. A reply may use one, since its client has just
sent the request.

Equal paths
-----------
A trace is repeated with other values of `dp_hash` until it has used every bucket of the groups on its way. It
thus covers each link, but not each combination of links, whose number can grow exponentially.

Unknown actions
---------------
An action that the parser cannot follow, such as `NORMAL`, or a foreign flow's output to a foreign port, could
deliver a packet anywhere. On a managed bridge, the verdict is then `unknown` unless the packet was seen to
arrive.

Faults
------
A trace requests the faults of each host once, before it enters that host's switch. The health probes thus
resolve the next hops in time, and a stopped `ovs-vswitchd` is detected without a timeout. A trace causes real
packets only through these probes, the lookup of a DNS name, and the ARP requests that search for the address
of a VM (`drivers/vm_probe/address_search.py`).

The trace first follows the flows and ignores all faults. `losses.py` then compares the recorded ports with
the packets that each fault blocks, and a flooded packet counts as lost only if every copy to the destination
is blocked. Because the two steps are separate, `verify` never mistakes an outage for isolation.

Stages
------
The stages are derived from the matched flows instead of the topology, so that they show only what the packet
has passed. The stage `fault` gives no details, because a tenant may see only the faults of its own parts.
"""
