"""Routers that reach the outside through a host, behind the host's own address.

Such a router is an ordinary NAT router whose next hop is the host, so the compiler and migrations treat it
like any other. The host's own part has no flows, however. `trace.py` therefore imitates the rules that
`rules.py` writes, and must change with them.

    VM --> router (source NAT) --> ROUTER-transit --> guard --> ROUTER-exit --> host (masquerade) --> outside

The loader expands the key into the network `ROUTER-transit`, the uplink `ROUTER-exit` and default routes.

IPv4 is translated twice, because tenants may have the same subnets. The router does not translate IPv6, so
each IPv6 prefix is a route of the host. Prefixes and forwarded ports are claims in the database, which keeps
two topologies from overlapping. The transit subnets and device names are hashes of names, and must never
change.

The host alone translates an IPv6 port forward, straight to its target. It stays closed to the VMs, whose
packets the host would have to masquerade, so that a denial could no longer tell them from the outside.

The host's own IPv6 connections take that route too, even if it has a port in the network. They then get the
source `Exit.host_source`, which the rules that name the port or its network match.

The guard
---------
Table exit_guard keeps other hosts from taking the VMs' masqueraded packets for this host's tunnel packets. It
consists of flows, which survive `nft flush ruleset` and a stopped daemon. An nftables `input` chain also
covers an address that the host gets while the daemon is stopped.

Forwarding
----------
Linux has an IPv4 forwarding switch for each device, but only one for all of IPv6. vswitchctl turns a switch
on with the value 2, which the kernel treats like 1, and which serves as an ownership mark. While it is set,
the nftables table restricts forwarding to the routers, and `destroy` turns it off. When libvirt or Docker
writes 1 for its own networks, the restriction ends within a second.

After turning on IPv6 forwarding, the daemon sets the devices back to the behaviour of a host, so that they
keep accepting router advertisements. Only a device with proxy entries has to behave like a router, and gets
`accept_ra=2`.

A routing rule with the priority 119 sends each prefix of a router to the main table, because a VPN's table
would otherwise take the replies.

A route without `via` is stored as a route to the host with the key `through_host`, so that no stored route of
an earlier release opens anything.

If an administrator saves the nftables table, that copy returns at each boot, even after a purge. Before the
table forwards a port or drops a foreign connection, it therefore looks for a *witness*, which is a route that
the daemon adds to the local routing table. A kernel without `nft_fib` skips this test.

With `br_netfilter`, the table also sees the packets that cross a Linux bridge, and lets them pass. It cannot
distinguish them from packets that the host routes back into the same bridge.

The held copy
-------------
Without any NAT chain, the host's own TCP stack gets the packets of the VMs' connections, and resets them. The
daemon therefore copies the table into one with an *owner*, which `flush ruleset` skips. Only the owning
netlink socket can change that copy, and it ends with the socket, so an idle shell holds the socket. The
socket's port is the shell's PID.

New rules get a new copy before the old holder is ended. The plain table stays, because it has the counters
and outlasts a killed holder.

The plan
--------
A new router has no device to send a probe from, so the plan asks a copy of the firewall
(`drivers/firewall_copy/`) whether that would drop its packets, or already forwards one of its ports.

Health
------
An `accept` in one table cannot override a `drop` in another. The daemon therefore sends a probe into the veth
pair, which a chain behind all firewalls counts and drops. For the packets that enter through the NIC, it
sends no probe, and instead compares the new connections before and behind the firewalls. For firewalld, the
printed remedy gives the device a zone and a policy of its own, because a policy opens a whole zone.
"""
