"""The model of a topology's traffic, which says what each endpoint can reach.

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

Why sets
--------
An assertion under `expect.never` or `expect.always` is a claim about all packets and all future VMs. The
sample packets of `verify` cannot decide it, so the check calculates with sets. The model is independent of
the compiler, which lets `verify` check one against the other. It knows nothing of conntrack entries, physical
paths or the host's firewall, so a plan has further checks for its open connections in `features/conntrack/`.

Each port group has a stand-in, and another for every VM name in a rule, a group, a NAT entry or an assertion.
A VM with an assigned address could have a further NIC, so `never` also gives it the automatic addresses,
whereas under `always` its name means only the assigned ones. Whether a forged address matches a port group
depends on the VMs that exist, so a filter can have several *variants* for one part of the addresses.

What the assertions assume
--------------------------
If the file lacks a fact, such as the address of an exit host, the check assumes the answer that breaks the
assertion. An assertion that selects an interface with `bypass: true` is at best undecided.

`never` assumes the worst. It ignores missing links, because a VM can migrate, and the key `range`, because a
VM keeps its address when the range changes. It assumes every address, trunk network and target of a port
forward that a packet could use, even with `affinity: client`.

`always` subtracts from the asserted connections what each way carries in all variants, and fails if anything
remains. A way carries a connection only if every router on it returns the reply to the sender, which decides
the uplink that an outside address can use. The check relies on an exit host to forward between its own
routers, except to the host's own address, which the file lacks. A connection that needs that address or an
outside router is undecided, and so is one in *doubt*, which may fail outside the topology.

`always` finds an undeclared system behind an uplink, or behind the next hop or TUN node at which the file
places its address. It then assumes that this endpoint forwards the packets, and says so.

A path that may be too deep for Open vSwitch leaves `always` undecided, unless its patch links alone break the
assertion.

`always` covers the first address of each IP version that both sides have, and every address and port group
that a VM could get. Only TCP, UDP and ping pass NAT. Beside IPv4, a unique local address counts towards
`outside` only where NAT or a route leads there. An outside address is assumed to belong to no exit host.

`tenants.py` defines what `to: other_tenants` and `except_public` select.

Why only writes are checked
---------------------------
Neither joined VMs nor other topologies can change the result. The former are among the stand-ins, and the
latter arrive where `outside` already has every address, while claims keep them from taking a device or a
forwarded port away.

`prepare` checks all assertions last, when the topology has its automatic addresses. `validate` assigns those
as for a new topology and does not know standalone nodes, so the daemon's result is binding.

The work limit
--------------
A check may take 300,000 steps, after which the remaining assertions are undecided. The steps grow with the
pairs of parties, and hardly with the number of VMs. Every host reaches the same result, because the count
depends neither on time nor on the caches.

Tests
-----
`tests/property/test_assertion_verdicts.py` compares the verdicts with a model that tries every packet of
every possible VM in small subnets. If a new key opens a path, add it to the ways or the stations, and to that
model.
"""
