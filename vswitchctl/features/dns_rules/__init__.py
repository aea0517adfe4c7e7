"""Outbound ACL rules that allow the addresses of DNS names.

A rule with DNS names matches the addresses that the network's DNS service has handed out. The *keeper* of
that service (`drivers/dnsmasq/keeper.py`) learns them, because it relays every reply from a resolver and
outlives the daemon. A reply from dnsmasq's cache would bypass the relay, so in networks with such rules, the
relay caches the UDP replies instead.

Facts and rules are apart
-------------------------
For a listed name, the keeper writes one flow for each address into table dns_learned, and releases the reply
when the switch has committed them, or after one second if the switch hangs. Such a flow states only a fact:
in this network, this name has this address.

The daemon compiles everything else: the ports, the order of the rules, and the addresses that no reply may
open. An edit therefore takes effect in one bundle, and a keeper that lags or hangs cannot undo it. One
address can belong to several names with different ports, so the switch tries the names rule by rule.

Each host publishes up to 256 of its IP addresses in the table `Host_Address`, so that no DNS reply on another
host can allow traffic to them. A compromised host could thus block addresses of its choice, but it cannot
allow any.

Connections
-----------
Every outbound packet is checked against the rules, so a connection would stall when its address expires. The
switch therefore stores a 31-bit hash of the name in `ct_label`, where later packets, the search for revoked
connections and migrations find it. The hash depends only on the name, so adding a name or moving a rule ends
no connection. Validation refuses two names with the same hash.

The keeper holds a reply for another 20 ms after adding a flow, so that the datapath can forget a cached drop.

The journal
-----------
The keeper appends each answer to a file in `/run/vswitchctl-dhcp`, one for each network and tenant. Its
successor starts from this journal, and repairs the flows every ten seconds.

A migration copies the answers, possibly after the source's dnsmasq has ended, so a journal stays until its
topology leaves the host.

Cost
----
Because the keeper must parse a reply, each 256 bytes of it count as another query against the network's DNS
rate. A lookup that extends a lifetime by less than a minute changes no flow.

The DNS and OpenFlow libraries load slowly, so a topology is not in sync before its relays are open, and a new
keeper loads them before it stops its predecessor. An audit needs no flows, so the keeper loads OpenFlow only
for the first DNS rule.
"""
