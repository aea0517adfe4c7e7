"""Find the single failures that cut traffic.

The list of weak points and the plan's warning about redundancy ask the model in `reachability/` which
endpoints have a way to each other and to the outside. Such a way needs a path between its two ends in the
networks of both, because a packet is routed at the sender's end, and its reply at the other end.

The graph
---------
Each network has the graph from which its paths are compiled, with a further vertex for each link and uplink.
The spare links of Linux bridges are left out, because nothing reports their failure and the spanning tree
prefers even a failed link to them.

Most failures thus remove one vertex, and the biconnected components give the remaining pieces for all of them
in one walk. Sets of endpoints are bit masks, so the cost hardly grows with the number of VMs.

Each physical LAN, separate uplink, external Linux bridge and next hop among the endpoints is an *exit*. A
routed endpoint certainly loses an exit if it reaches none of its working gateway hosts. If it reaches only
some, the loss is possible, because the file does not say which host is active.

The plan
--------
A plan compares the failures of both versions only if the change removes or alters a switch, an uplink, a link
between them, a router's way out or the holder of a virtual IP. A new element is compared with all removed
ones, so that a rename causes no warning. After 500,000 steps, the plan says that it has not checked the
redundancy.
"""
