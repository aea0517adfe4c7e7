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
`openflow_apps/lan/__init__.py` lists every frame that is sent to a LAN.

Heartbeats
----------
Open vSwitch sends ten continuity check messages (CCMs) per second on a patch port that leads to the uplink,
so they use the same cable and bond as the traffic. A host counts as failed 350 to 700 ms after they stop.
They are accepted in every routed VLAN, but sent in as few as reach all hosts, preferably in an outside
network.

Election
--------
Heartbeats in every network would cost too much, so VLAN probes show where a peer can work. A peer that
replies only in other networks is left out of a network's election. If the next hops of an outside network are
silent too, the host suspects itself instead. Next hops are asked only then, so a dead router alone changes
nothing. For 10 seconds after it was cut off, a host leaves out only the peers that report a fault themselves.

A host that is in maintenance or has just returned *steps back* behind the ready hosts, by changing its
heartbeat ID's lowest bits. A restart of Open vSwitch counts as a return.

A host that is new to an election claims nothing until it hears a peer, or a second passes. If its peers
already run the gateways, it also counts as returning. Hosts that start together do not.

Further bits rank a host last for the NAT of one outside network if it lacks a network that the router needs.
It lacks an inside network if its own probes and BFD sessions show no way to any other host. An active host
first waits 4 seconds, because a move would not help if all peers report the same loss. If a network joins
only two hosts, it assumes that report, which a stopped daemon cannot make. For an inside gateway, the host
steps back as a whole, unless it would win a working NAT when ready. That exception ends once it has stepped
back.

A probation begins only when the host has copied the NAT connections, unless the active host reports a fault
too. Meanwhile, the host keeps probing, and even an unconfirmed fault delays its return.

Silence may mean that only the heartbeats' VLAN has failed. A returning host, and a standby host in any
further outside network, therefore waits about a second for the probes before taking over.

Heartbeats continue without the daemon, but a takeover needs it. Before a standby host waits for an earlier
one, it therefore contacts that host's daemon, and treats a refusal or a hang as a failure. A host that it
cannot reach at all keeps its place, or one lost management cable would make two hosts active. If its daemon
is stopped too, no host takes over. A maintenance waits for such a host, because it could not copy the
connections.

Failover
--------
Each host routes whatever is sent to its own gateway address, so two active hosts disturb only NAT. Failover
therefore does without the intent database, which would be too slow, especially if the failed host was its
leader. The active host announces the gateway whenever a host appears or disappears, because neighbours may
still use the address of a vanished one.

A host that steps back keeps translating for 2 seconds, but announces nothing. Its successor copies its
connections five times a second for 6 seconds, which includes those that were opened meanwhile. A stopping
daemon ends its elections first, and exits no sooner than 2 seconds after their last change, so that it leaves
no takeover half done.

A standby host copies only the connections that its own NAT rules allow, because the active host may lag
behind. It deletes a copy only after the active host has lacked the connection for 8 seconds, so that a
restarted host can fetch what it has lost.

Standby hosts send their NAT traffic to MAC addresses that the active host claims with RARP. However, a
standby host that only misses the heartbeats is active too. A standby host that takes over without hearing any
heartbeat therefore delays its RARP by 2 seconds. The active host keeps repeating its own, because another
host may have announced unnoticed. It pauses around the end of an earlier host's probation, because it notices
that host's takeover up to 700 ms late.

A host that hears no heartbeats stops announcing in an outside network once the next hops are silent too. It
may only be deaf, and without the database no witness can tell it so. It still translates and answers ARP, in
case it is the last host. Its changed heartbeat ID makes the real active host announce its gateways again.
"""
