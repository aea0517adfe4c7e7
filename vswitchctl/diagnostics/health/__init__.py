"""Check whether network components such as uplinks, tunnels and VM interfaces work.

The code calls such a component a "part". docs/design/health.md describes the design.
"""
