"""Network address translation (NAT): source NAT, floating IPs and port forwards.

Conntrack translates packets inside the switch, so traces, counters and transferred connections include the
translation. Each router has its own zone, because tenants with the same addresses can open identical
connections. Only IPv4 is translated, because a site has enough IPv6 addresses to route them, and an outside
address is answered, learned and announced only by ARP.

An outside network acts as a separate router, so several tenants can share its uplink and gateway, and a
packet between two outside addresses is translated twice, which gives hairpin NAT. The receiver's denials are
applied between the two translations. A host that passes a packet on to the translating host lowers its TTL,
because the two may disagree.

An inside address always gets the same address of a pool, because a server may expect all connections of one
client from one address (RFC 4787, REQ-2).

This NAT (docs/reference/nat.md) departs from RFC 4787 and RFC 5382 in several ways. Ports can be overloaded
and can change their parity, filtering depends on both address and port, and a TFTP helper is enabled. The UDP
timeout is below the recommended 5 minutes, and an opening or closing TCP connection can expire before the
required 4 minutes.

Packets with further lookups
----------------------------
These packets need more than the usual single conntrack lookup:

- The first packet of an FTP or TFTP control connection needs one more. Only a new connection may get a
  helper, or Linux would take replies to a client's port 21 for FTP.
- A related packet that the first lookup has not translated, such as the first one of an FTP data connection,
  needs one more. Conntrack may skip its translation unless the action commits.
- A fragment to an address with a UDP port forward needs two more, because conntrack must reassemble the
  datagram first.

Exhausted ports
---------------
After a drop for lack of a port on the userspace datapath, NAT stays `degraded` for up to a minute, so that
its health does not alternate while clients retry. That datapath also does not translate ICMP identifiers, so
an identifier stays taken for 30 seconds after an answered ping, and for 60 after an unanswered one. Because
such a collision looks like a lack of ports, the drops of protocols other than TCP and UDP count only while
the router's zone or the whole table is full.

Selection of a target
---------------------
A port forward divides its clients into *shares*, each of which belongs to a target. Every host computes the
same share, so a TCP connection finds its target again if conntrack has lost it.

The datapath needs up to one flow for each client and share, so only a client's first connections pass through
`ovs-vswitchd`. A 5-tuple hash would cause that cost for every connection. A select group with `dp_hash` would
avoid it, but neither a trace nor another host could predict its choice.

Timeouts
--------
Both datapaths can forget an idle UDP connection after 30 seconds, so every zone of a topology with NAT gets
longer timeouts.

No packets refresh the connections that a standby host has copied. It therefore rewrites the UDP and ICMP
entries every 10 seconds, and the TCP entries every minute.

Neighbours in the outside subnet
--------------------------------
A packet for the outside subnet travels as if to the next hop, and the translating bridge chooses the real
destination afterwards. Direct delivery thus needs no further MAC address between hosts, and only translating
bridges learn neighbours. Without an entry, the packet goes to the next hop, which also covers a stopped
daemon and a full table.

Table outer_learned learns only from received ARP packets, so a scan of unused addresses cannot fill it. The
daemon's requests are limited as in inside networks.
"""
