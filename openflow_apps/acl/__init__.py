"""The flows of stateful ACLs."""
