"""Connection tracking: the conntrack zones that ACLs and NAT use, with their limits and entries."""
