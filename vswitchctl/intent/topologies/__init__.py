"""Store the topologies and their history as rows, and allocate their numbers."""
