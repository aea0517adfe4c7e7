"""Links that fail or emulate real ones: BFD on redundant veth links, holding a link down, and `emulate`.

A veth link has BFD only if it is on a cycle of the graph, because every BFD frame costs processor time. Links
to Linux bridges and to bridges with a controller never fail over. A patch link cannot lose frames, so the
daemon only repairs its ports.

Open vSwitch consumes BFD packets before they reach a table, so no endpoint sees them. An endpoint cannot
forge them either, because a tunnel's session accepts only the key 0. A veth link's session accepts only one
group MAC address, and both bridges drop all other frames to that address.

Held links
----------
`link down` stores a hold in the table of the failure reports, with the two bridges in reverse order. Both
bridges also drop all frames from the link, which therefore stays down even as the last path. BFD keeps
running, so traffic returns at once after `link up`. A host that boots without the database knows no holds.

On a link to a namespace or to a controller's bridge, the hold sets the devices of the ports down. An
interface group marks these devices, so that a release can tell them from ports that a controller has set
down. They are also dormant, so a controller that sets one up sees no link before the daemon repairs it.

A *silent* hold gives both devices of a veth link a queue without room. Its row names no link, so the paths
change only after BFD has found the failure, as they would for a real one.
"""
