"""Ping the other ends of the tunnels. The health monitor uses the same driver."""

from vswitchctl.drivers.echo import echoes

__all__ = ["echoes"]
