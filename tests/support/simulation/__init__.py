"""Interprets flows and policies without a switch, and generates random topologies."""
