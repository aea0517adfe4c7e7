"""The flows that track, transfer and recover connections.

`model/state/conntrack.py` explains the bits of `ct_mark`. One of them says that a connection is committed,
because conntrack still reports a committed UDP connection as new until it sees a reply.

The daemon builds the reply to a rejected inbound packet in the receiver's name, and injects it at table
gateway, so that it reaches the sender like any other packet. While the daemon is stopped, a rejected packet
is dropped without a reply.
"""
