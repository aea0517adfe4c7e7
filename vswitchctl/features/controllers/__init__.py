"""Bridges whose flows come from a user's own OpenFlow controller. See docs/how-to/run-an-openflow-app.md.

A user's controller is reached through `features/controllers/relay.py` if the bridge has `protocols`, or if
the switch cannot open its socket. Only a new connection then needs the daemon.
"""
