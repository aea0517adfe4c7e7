"""Audit mode, which records the traffic that ACLs would deny, and suggests rules for that traffic.

In audit mode, the switch uses the same rule flows as enforcement and overrides only their verdict, so its
record shows what enforcement would do.

The overriding flows match the audited port, so they cannot affect another that shares the rule, which still
counts and logs.

An audited interface needs at most 24 flows, and its bridge 29 shared ones. A flooded frame that is neither IP
nor ARP costs three more table lookups for each audited port.

Audited connections are committed like allowed ones, and the forbidden ones are revoked when enforcement
begins. As under enforcement, the ports decide which side of an unknown TCP connection is the server.

The record
----------
The switch learns the record, which unlike the ACL log needs no daemon and has no rate limit. Only the first
packet of a connection is looked up there, so a flow's counter counts connections, or packets for a stateless
rule.

Counts lag by about a second, and are approximate during a migration, a restart of Open vSwitch or the
clearing of a record. Entries store addresses, and are shown with the names of the interfaces that have them
now.

To spare the intent database, each host keeps what it has seen, even after the VM has moved, and a request
adds up the records of the topology's hosts. Clearing a record on another host takes a grant from a database
member.

A record is deleted when audit mode ends, when the interface is deleted from the file, or when its name passes
to another holder. A joined VM that leaves its network keeps its record for seven days. Records also stay
while a change is unconfirmed, because a rollback may restore audit mode.

Suggestions
-----------
Invalid packets get a rule only if they are replies to traffic that a stateless rule matches. If isolated
tenants share an ACL, its new rules use addresses instead of names.

`changing_ports.py` recognises ports that change with each use. It does so for each peer, before peers are
merged into names. It treats a count of up to 3 as a single use, because a burst of datagrams can count more
than once.
"""
