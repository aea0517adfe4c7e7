"""Observe whether the parts of the network work. docs/design/health.md describes the design."""
