"""Find the traffic that a change allows or blocks.

The impact on traffic is the difference between the sets that the model in `reachability/` finds before and
after the change. The *certain* sets have the connections that `always` would accept, so they show a deleted
link or route. The *relayed* sets have the connections that work if an outside router sends them back in, and
the *possible* sets have the first packets that `never` would find. A packet is listed for the first of these
kinds in which it changes.

What the sets contain
---------------------
The sets contain the number of an endpoint instead of its primary address, so a renumbered endpoint keeps its
traffic. In each version, the outside has every address that no network behind the same router has. The plan
therefore does not cover an outside system that forges an inside address. Because the file lacks the address
of an exit host, a rule or a route that affects only this address appears as a change of the traffic with the
outside.

A side way, such as link-local addresses or a floating IP between two endpoints, is left out for services that
also pass between the primary addresses. So is the uncertain way of an unchanged sender through an outside
router, if most outside addresses gain or lose the same services. They appear only if the plan would otherwise
list nothing.

The sets leave out neighbour discovery, DHCP, mirrors and the routes inside endpoints, and all uplinks of a
network are one station. A change of a key that the model's `known_keys.py` lacks is therefore "not fully
compared".

Cost
----
Stations that are treated alike form a *group*, and only pairs with a changed group are compared, so the cost
is linear in the VMs and those pairs. Rules that admit floating IPs add a cost for each pair of them.

Tenants with the same outside network reach each other through NAT, so a plan can have a line for every two of
them. Senders that differ only in their NAT address share one comparison with each receiver, which leaves
little more than the cost of those lines. Nothing is shared between the routers of one tenant. Nor is it for a
group whose rules or routes distinguish the NAT addresses, that has a stateless rule, or whose router has an
exit host, routed IPv6 prefixes or a next hop on an inside LAN.

The comparison may take 100,000 steps and 100 for each node, or twenty times as many with `--impact`.

`tests/system/test_true_answers.py` makes random changes, and requires that a real packet changes its fate
exactly if the sets contain it, and that a TCP connection is cut only if the plan says so.
"""
