"""Manage remote switches, which run no vswitchctl daemon, with one reconcile loop for each switch.

vswitchctl treats a remote switch as a location like a host. Its loop runs the same code as a host's, but
cannot access the kernel.

`plan` asks a new switch for its features, unless a viewer runs it, because a viewer must not choose the
addresses to which the daemon connects.

Untrusted input
---------------
Over TLS, the switch's certificate must be valid for its address, and even then the daemon does not trust its
data. It limits the size and duration of messages, and a malformed one only closes the connection. It ignores
the switch's reports about undeclared bridges, and its packet-ins for the ACL log, because a remote switch has
no ACLs.

Only the ownership marks of topologies that use the switch are recognised, so another installation of
vswitchctl can share it.
"""
