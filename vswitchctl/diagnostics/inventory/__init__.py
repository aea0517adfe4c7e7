"""What there is: ports, MAC tables, connections, meters, counters of ACL rules, declared objects."""
