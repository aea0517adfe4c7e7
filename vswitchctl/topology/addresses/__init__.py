"""Represents ranges of IP addresses, and assigns addresses to interfaces with `ip: auto`."""
