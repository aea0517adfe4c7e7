"""Reconnect a VM that was restarted on another host, and keep a second copy of it unplugged."""
