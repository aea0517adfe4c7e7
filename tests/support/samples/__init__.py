"""Topologies and other data for tests that need no switch."""
