"""Distributed routing: gateways, routes, next hops and virtual IPs.

A router is a set of flows on every bridge, so that routed traffic needs neither a central host nor the
daemon. Its routes are static, because a plan and an assertion can judge only the routes that the file has.

A packet is routed only on the *ingress bridge*, at which it enters, so every network of a router needs a
unicast path from each bridge on which any of them has an endpoint. These paths do not extend the broadcast
trees or MAC learning.

Because the router replaces the sender's MAC address, an ACL rule in a routed network can refer to an
interface only if it has an `ip`. A gateway answers only unfragmented pings, since a flow cannot reply to a
single fragment.

Undeclared neighbours
---------------------
A routed network is *open* if it has an uplink, a Linux bridge or an interface that may use any address. Its
undeclared addresses are resolved like virtual IPs, so its broadcasts reach every ingress bridge, and each of
these learns by itself.

The first bridge consumes the ARP and ND messages for a gateway, and therefore sends the others a copy to the
multicast address 03:76:00:00:00:01. That includes the requests, because a connection between two unknown
machines would otherwise lose a packet in each direction. The copies count against the sender's storm limit.

Each declared MAC address has its own limit. A scan creates no entries, and the requests for stale entries are
counted apart from those for unknown addresses.

The allocators of automatic addresses read these entries from the local bridges, and only avoid them for a new
address. A bridge also learns a claim to a declared address, although it never uses it. The health check
reports such a claim while it is fresh, and asks the claiming MAC address again once it is stale.

ACLs need a port's conntrack zone, so a packet that passes no endpoint's port is dropped if its networks have
ACLs. The flows and the model of the traffic both ask `LanPolicy`. The drop follows the lookup of declared MAC
addresses, so a VM with a leased address stays reachable.

Probes of next hops
-------------------
The daemon probes a next hop with ARP or neighbour solicitations, and detects the reply by a flow's packet
counter. Open vSwitch updates counters every 500 ms, so a next hop counts as down only after 1.6 seconds. A
learned address would prove nothing, because it stays for hours after a failure, and a packet-in could be lost
if a tenant has exhausted its share.

Path MTU
--------
The action `check_pkt_larger` is compiled only where an oversized packet can arrive. Senders behind an uplink
know nothing about tunnels, so they count with the network's declared MTU.
"""
