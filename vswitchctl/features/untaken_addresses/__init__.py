"""Keep clients from hanging on an IPv6 address that a dual-stack VM has not taken.

A guest without DHCPv6, or with only private SLAAC addresses, ignores the packets for its declared address.
Most clients try that address first, and turn to IPv4 only after a timeout of up to two minutes.

The VM's host therefore asks the guest for its addresses, as the health check does. If it answers for IPv4 and
twice in a row not for IPv6, the host reports the interface in the database. Every host then withholds its
AAAA records, and the VM's bridge passes neighbour solicitations to the guest instead of answering them, so
that a client on the link gives up after three seconds. Routers still deliver the packets, so the address
works as soon as the guest takes it, and its records return within `SLOWEST_INTERVAL`.

In doubt, the address is published. That holds for a VM that is stopped, silent in both IP versions or without
IPv4, and for a report from a host on which the VM no longer runs.
"""
