"""The compiler, which calculates a host's desired state from the topologies and the facts about the host."""
