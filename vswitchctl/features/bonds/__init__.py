"""Bonds: uplinks that consist of several NICs.

In Open vSwitch, each member of a bond is a separate OpenFlow port, and only the `NORMAL` action lets the bond
choose among them. A bonded uplink therefore gets its own bridge with a single `NORMAL` flow. The patch port
to that bridge acts as an ordinary uplink, so no other feature needs to know about bonds.

OpenFlow groups would save the bridge, but they neither negotiate LACP, drop the duplicate broadcasts on a
backup member, nor announce the MAC addresses after a failover. With `balance-tcp`, one NIC carries all
traffic until the physical switch has negotiated LACP. If the switch dissolves its group, it floods frames
back into the bond until LACP times out. The bridge then learns their senders on the wrong side, and drops
unicast frames for them until they send again.
"""
