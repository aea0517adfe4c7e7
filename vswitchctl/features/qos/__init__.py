"""Quality of service (QoS): rate limits, guaranteed rates, storm control and DSCP marks.

By default, rate limits and storm control use OpenFlow meters, because queues work only on the kernel
datapath.

An uplink with queues can later become too fast for Open vSwitch 3.1, and then sends at 34 Gbit/s and shows a
warning.

Rejected mechanisms
-------------------
`tests/dataplane/test_mechanisms.py` shows these faults with real packets:

- Queues on the userspace datapath. The number from `set_queue` does not reach the device, so every frame
  takes the default queue. Waiting frames also fill one buffer for all tenants (`drivers/send_buffer.py`).
- Ingress policing. The userspace datapath reads a frame before the kernel polices it. On the kernel datapath,
  policing works like a meter, but its drops would appear in no counter that vswitchctl shows.

vswitchctl does not use Open vSwitch's `egress-policer` either, because that works only on DPDK ports.

Meters
------
Packets that the bridge generates, such as ARP and `reject` replies, count towards no interface's outbound
limit.

The kernel datapath accepts meter IDs only up to 200,000, so hashes of names would collide and make one
interface's IDs depend on another. Instead, each interface or uplink with limits has a stored number, and its
IDs are 65536 + 8 × number + slot. Slot 7 limits a tenant's packet-ins, and its number is the lowest tag of
the tenant's networks on the bridge. The IDs need no claim in the database, because each bridge belongs to one
topology.

Above the highest tag, slot 7 holds the meters that count an interface's traffic from the outside. They limit
nothing, so `meters` does not list them. Their IDs are distinct for up to 6,144 declared and 6,144 joined
interfaces with limits.

Queues
------
Each interface with a `min_rate` has one queue number for all ports. A packet loses that number in a veth pair
or a tunnel.

When Open vSwitch opens a port, it deletes the device's qdisc unless the port has a `QoS` row of type
`linux-noop`. To preserve the qdiscs of other programs, all device ports without queues share one such row for
each bridge.

The key `emulate` replaces the root qdisc of both veth devices. `drivers/netlink/shaping.py` explains the tree
of qdiscs, and docs/how-to/emulate-links.md its limits. The delay is at least a nanosecond, because only then
does netem release a frame from the shared socket of the userspace datapath.
"""
