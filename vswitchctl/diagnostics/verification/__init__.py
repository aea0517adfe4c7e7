"""Compute which endpoints should reach each other, and verify the result with traces and real packets.

The expectations of `verify` come from the model in `reachability/`, which is independent of the compiler, so
a bug in either appears as a difference from the real switches.

Expected reachability
---------------------
`verify` groups the packets that every rule treats alike into a *kind of traffic*, and the endpoints that are
treated alike into a *class*, and asks the model once for each selected pair of classes. The answers form the
*reachability matrix*. A pair meets only its own rules and NAT entries, so the kinds that these treat alike
share one answer.

Besides the direct *way* between primary addresses, the matrix covers link-local addresses, NAT, and the other
addresses that port security allows, for which no reply is needed. A port forward makes a whole kind of
traffic reachable, even if it delivers only one port of that kind.

Proof by traces
---------------
`verify` traces each test packet and its reply with an empty conntrack table, because the matrix describes new
connections. For a packet that should arrive, it also traces the ARP or neighbour discovery, but only once for
each endpoint and next hop. If an exit host joins two routers, the parts before and after the host are traced
separately.

If the flows deliver a packet that should arrive, `verify` checks whether a fault blocks it or its reply, at
the size of the smaller of the two MTUs.

The limit
---------
`--limit` bounds the packets, and six times that number bounds the traces, which count once for each bridge
that they pass.

If there are more packets than the limit, `verify` takes one pair of endpoints for each two classes and
bridges. It adds an allowed packet for each endpoint, and for each link between two bridges with endpoints. If
the pairs are too many as well, these added packets come first, and the others are spread evenly over the
pairs and the kinds of traffic.

Each packet is first traced over one path. The rest of the limit goes to all equal paths, where the worst
outcome counts.

Tenant isolation
----------------
Between two networks that are not connected, `verify` traces what an attacker would send: one packet directly
to the target's MAC address, and one through the gateway. A failed link does not count as isolation, because
it can recover. If the model has only an undecided way between two tenants, their isolation is not proven. A
LAN from which no declared route leads away is assumed to be separate.

Isolation also depends on protections that a trace cannot see, namely the tc filters on the host's devices and
the routing rules and filters of its DHCP services. If one is missing, isolation is not proven for any tenant
of the topology. The protections of a host that does not answer are listed as an assumption.

Unknowns
--------
The test packets come from the topology, so they would miss a flow that leaks a single TCP port. Isolation is
therefore not proven while a bridge is unread or has foreign flows or groups. The same applies if `--limit` is
too low, above 500 NAT paths, and if a trace meets an unknown action or needs more than 256 commands plus four
for each port.

Limits of the proof
-------------------
`verify` treats each interface as a separate endpoint, so it does not examine forwarding inside a VM or a
namespace. It also leaves out packets for which the sender has no route, because they never reach a switch.

Each way between an endpoint and the outside gets one packet that its ACLs allow, and its reply if the model
expects one. A way out is left out if it leads only to private addresses about which the exit host decides. A
path through NAT is not traced if several hosts share the outside LAN, or if it leads from an endpoint to a
port forward with several targets.

Real packets
------------
`verify --probe` checks only direct traffic, and an endpoint on another host only with a ping that should get
a reply.
"""
