"""Imports Mininet scripts as topologies. See docs/design/mininet-import.md."""
