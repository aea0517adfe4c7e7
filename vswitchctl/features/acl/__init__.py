"""Access control lists (ACLs): the stateful firewall rules of interfaces.

The rules are compiled into flows, and connection tracking (conntrack) makes them stateful. The difficulty is
that a conntrack entry can outlive its rule or its interface, and can be lost while its connection is still
open.

Each interface with ACLs has its own conntrack zone, whose number is claimed in the database, because all
bridges of a datapath share one table. An endpoint behind a Linux bridge can have no ACL, because its packets
to a neighbour on that bridge never reach the switch.

The reasons are beside the code:
- `openflow_apps/acl/__init__.py` explains the flows of the rules, and `openflow_apps/acl/unfiltered.py` the
  exemptions.
- `openflow_apps/nat/hairpin.py` applies denials to senders that NAT hides.
- `features/conntrack/__init__.py` ends revoked connections, and limits the connections of each tenant.
- `audit/__init__.py` explains audit mode.
"""
