"""The flows of layer 2 switching: VLANs, MAC learning, and ARP and ND suppression.

The topology already says where most MAC addresses are, so the compiler writes their paths into the flows, and
the bridges learn only the rest. They forward without the daemon, and need no STP even if their links form
loops. `topology/graph/paths.py` explains the paths and the broadcast trees.

VLANs on the NIC of a VM
------------------------
A VLAN interface, such as `MAC.101`, is a separate endpoint with a patch port whose peer is on the same
bridge. Because later tables see only the port, port security, ACLs, conntrack zones, meters and MAC learning
apply to each VLAN interface separately. Patch ports exist only inside `ovs-vswitchd`, so the datapath flows
still lead directly from one TAP device to another.

Its link of kind `vlan` is stored with the others, so placement, migration and traces need no special case.

Paths of equal cost
-------------------
A select group chooses among several next hops with `dp_hash`, which costs one recirculation but no datapath
flow for each connection. Conntrack and the rate limits act only at the endpoints' ports, so the two
directions of a connection may take different paths. The buckets watch no port, because the compiler removes a
failed link from the paths of all bridges.

The kernel datapath reuses the hash that a local socket has given its packet. Linux changes that hash after a
retransmission timeout, so a namespace's TCP connection can then move to another path, which it survives. The
symmetric hash would avoid that, but ignores UDP ports.

The ordinary lookup flow leads along the *first path*, on which each next hop has the first name. These frames
use it:

- Frames from an undeclared address, because the bridges would learn that address on changing ports.
- IP fragments, because only the first one has ports to hash.
- Packets that destination NAT has handled twice, because they may have no recirculation left. A later bridge
  behind a patch port does not know this, and may still hash them.

Only OpenFlow 1.5 can name the hash, and the default one ignores UDP ports. The daemon therefore changes
groups through a short second connection, and cannot put them into the bundle of the flows. Instead, it
derives a group's ID from its ports, adds the group before the flows and deletes the old one after them, so
that the bundle alone switches the traffic. If a bridge refuses its groups, it is reported as failed, but gets
all other flows.

Parallel links
--------------
Paths and trees are computed on a graph in which the cheapest working link between two bridges stands for all
of them. Flooding, learning and the features therefore see a single link. The other ports accept only known
unicasts, and become further buckets if their cost is equal. A failure or a hold is stored with the link's
number after the second bridge, as in `a` and `b#2`.

MAC learning (FDB)
------------------
If the datapath has cached a frame's flow, the switch learns its source only when it next reads that flow's
counters. A moved address can therefore be listed on its old port for about half a second.

When an uplink loses its carrier, the daemon deletes the addresses behind it from the bridges of its host, so
frames for them are flooded again. Other hosts keep their entries until the machine sends or the entries age
out.

On a link between bridges, a network's limit is the sum of `learn_limit` over its learning ports.
"""
