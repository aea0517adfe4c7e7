"""Assemble, start and stop the daemon that runs on each host.

Forwarding, DHCP and DNS run outside the daemon, so that it can crash or be upgraded without interrupting
them. `drivers/processes/__init__.py` explains how these processes are supervised and updated.

An API request that a restart interrupts gets the status 503 with `Retry-After`.

The daemon searches for Open vSwitch until a database replies for the first time, so it can start before the
system's service, but it does not switch to another Open vSwitch afterwards.
"""
