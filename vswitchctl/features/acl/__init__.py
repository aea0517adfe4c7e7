"""Access control lists (ACLs): the stateful firewall rules of interfaces."""
