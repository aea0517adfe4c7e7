"""Assemble, start and stop the daemon that runs on each host."""
