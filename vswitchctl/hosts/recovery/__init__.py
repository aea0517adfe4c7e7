"""Decide whether a host is dead, and let a host boot without the database."""
