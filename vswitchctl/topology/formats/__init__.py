"""Reads and writes the topology file formats, and imports graphs from other programs."""
