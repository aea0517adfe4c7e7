"""Trace a packet through the bridges whose flows come from the controller of a user.

On these bridges, the ports of the copies come from the datapath actions too, because the lookups do not show
them for `FLOOD` or `NORMAL`. A copy that enters a port with the same headers, apart from its TTL, is traced
only once, and a cycle among these entries is a loop. A select group is tried with every hash that its
megaflow distinguishes.

`app run` keeps the messages of its apps with their stacks, and assigns them to the packet-in whose handler is
running. It decodes nothing, so that a packet-in stays cheap. A native thread, which an endless loop cannot
stop, serves this record on an abstract Unix socket that is named after the controller's address. The daemon
trusts only the owner of the controller's socket, root with TLS, and any local user with plain TCP.

A flow gets the lines of the newest message that yields its match, cookie and actions, unless it was added
more than two seconds after that message. A trace dumps each bridge once, but decodes only the flows and
messages that resemble its hops.
"""
