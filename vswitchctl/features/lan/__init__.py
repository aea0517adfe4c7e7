"""Physical LANs: uplinks, VLANs, gateway failover between hosts and loop detection.

An *uplink* connects a bridge to a physical LAN. If several hosts have one, they must agree on which of them
answers for a network's gateway there. That host is *active*, and the others are on *standby*, as in VRRP.
Unlike in VRRP, all of them send *heartbeats*, which are CFM messages from Open vSwitch and so continue
without the daemon. Each host ranks the hosts that it hears by the same rule, and is active if it comes first.

The election uses these terms:

- The *failover order* is the fixed preference among the uplinks of one network (`failover_order.py`).
- A `Contest` is the election of one network's gateway, and a `Candidate` is an uplink in it (`election.py`).
- A `Seat` is a local uplink with all the contests in which it takes part (`seats.py`).
- An uplink's `mark` is the ID of its heartbeats while it is ready. It announces a lower priority, or *steps
  back*, by changing the lowest bits of that ID, which are its *handicaps*.
- Its `Standing` is the handicap for all networks, such as maintenance. It can also be *unfit* for the NAT of
  a single outside network, if it reaches no other host in a network of the router (`inside_networks.py`).
- *Probation* is the time for which a recovered host waits before it takes its gateways back, like the preempt
  delay of a router. A *pinned* uplink keeps its gateways for a moment, whatever it hears
  (`uplink_timers.py`).
- Heartbeats only show that a peer is alive. `Reach` says in which networks it replies to *VLAN probes*
  (`peer_reach.py`), and a peer that is *unreached* in a network does not count there.
- An uplink runs no gateway in a network for which it is unusable. `fault_location.py` decides from the same
  probes whether a fault is at the local uplink.

`elector.py` keeps this state, and `compile_active_gateway.py` turns it into the role of each gateway.
Separately, `loops.py` and `bpdus.py` look for loops, and the two files of announcements tell the physical
switches where an address has moved. `topology/graph/physical_lans.py` explains the paths, and
`openflow_apps/lan/__init__.py` lists every frame that is sent to a LAN. See docs/design/routing.md.
"""
