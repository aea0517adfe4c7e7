"""The keys of the topology file."""
