"""Bridges whose flows come from a user's own OpenFlow controller. See docs/how-to/run-an-openflow-app.md."""
