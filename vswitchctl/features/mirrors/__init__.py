"""Mirrors, which copy the traffic of interfaces to a sensor.

A mirror copies the packets of an interface, its *source*, to a sensor. It consists of flows, which are in the
same atomic bundle as the forwarding flows, so a new or migrating VM cannot send before its mirror exists.

Flows instead of Mirror rows
----------------------------
Open vSwitch can also mirror ports with its table `Mirror`, but a row there copies a packet once for each
output port, so it misses replies that the switch builds from a request. It reserves its output port, so each
sensor would need its own tunnel ports. Rows on two hosts would also both copy a packet between two mirrored
VMs.

The pipeline calls tables 130 to 133 as subroutines, because a stage would cost every packet of the bridge a
lookup. A copy is a `clone` that skips conntrack, so it does not count towards the original's recirculation
limit.

The path of a copy
------------------
Each bridge ignores the addresses in a copy, and has one next hop for each sensor, which avoids failed
tunnels. Even bridges without a source have one, so no path changes when a source migrates.

Copies never cross a physical LAN or a Linux bridge, because a learning switch would see both MAC addresses of
a connection on one port and discard the copies.

Duplicates
----------
A packet between two sources is copied at its sender. It may cross a physical LAN and so cannot carry a mark,
so the receiver's bridge recognises it by its source MAC address, or by its source IP address if it was
routed. That has two limits:

- A packet is copied twice if that address is not the sender's declared `mac` or `ip`, as with virtual IPs and
  NAT.
- It is not copied at its receiver if it only claims a source's address, like a forged packet from an uplink
  or the TCP reset of a `reject` rule.

If several interfaces of a network mirror their inbound traffic to one sensor, their ports copy only unicast
frames, and one of their bridges adds the sensor to the flood list. When a migration gives that task to
another bridge, a broadcast can be missed or copied twice. A port that learns MAC addresses also copies
flooded unknown unicast frames.

Traces and health
-----------------
A trace skips the steps of a copy, so a sensor does not count as a receiver. If a foreign flow handles the
copy before it enters a tunnel or a veth pair, however, the trace follows it and `verify` reports any leak.
`trace --live` can miss dropped packets that a mirror has copied, because their entry in the flow cache has an
output action.

The health checks of a mirror send no probe, which an intrusion detection system would record.
"""
