"""Converts a Mininet script into a topology, by running it on Mininet's classes without a network."""
