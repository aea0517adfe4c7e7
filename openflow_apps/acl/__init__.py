"""The flows of stateful ACLs.

Interfaces with the same list of ACLs, called an *ACL set*, share one copy of its flows on each bridge. A
further port therefore needs only seven to nine flows, regardless of the number of rules. However, `log` can
triple the flows of a stateful `allow` rule.

An edit should not touch the flows and counters of other rules. The IDs of ACL sets and conjunctions are
therefore hashes of names. A rule's priority and cookie come from a stored sequence number with gaps. Each ACL
set has its own default deny flows, so that the unmatched packets can be counted.

A `reject` rule answers only the first fragment of a packet. Fragments cannot reopen a blocked connection:
after it is allowed again, they are dropped until it has carried one unfragmented packet.

Cost of stateless rules
-----------------------
A packet passes its interface's conntrack zone even if a stateless rule decides it, which OVN avoids. The
reason is that separate tables before and after conntrack could apply old stateless and new stateful rules to
the same packet.

An interface with only stateless rules takes the same path. Its lookup also replaces the state from the
sender's zone, by which the shared flows for replies would otherwise let a packet pass.
"""
