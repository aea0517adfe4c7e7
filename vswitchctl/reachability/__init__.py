"""The one model of a topology's traffic, which says what each endpoint can reach.

It decides the assertions `expect.never` and `expect.always`, and `plan`, `verify` and the ending of revoked
connections ask it too. It reads only the file, and calculates with sets instead of sample packets. Start
reading at `check.py`.

What is sent:

- A `Ranges` is a set of addresses or of *services*, each of which is a protocol with a port or an ICMP type.
- A `PacketSet` has all packets from some sources to some targets with some services.

Its senders and receivers:

- A `Station` is an interface, the systems behind an uplink, or a *stand-in* for the VMs that could join a
  port group. Its `Port` has its port security, and its `Attachment` has its routes and links.
- A `Party` is a group of stations that differ only in their addresses. Each question is about two parties.
- A `Site` holds the stations, routers and ACLs of one topology.

How it travels:

- A `Way` has the packets that take the same path, before any ACL is applied. It stays on the link, crosses a
  router, or passes an *entrance*, which is a floating IP, a port forward or a routed IPv6 prefix.
- A `Filter` applies a station's ACLs to sets. `Rulings` asks it about single packets.
- A `Denial` has the packets that a receiver denies by their real sender, although NAT hides that sender.
- A `Passage` is the part of a way that may pass both filters, and one is enough to break `never`.
- A `RoundTrip` is the part whose reply returns too. `always` needs one for each of its connections, and is
  undecided if it needs one with a `Doubt` about the outside.

See docs/design/assertions.md.
"""
