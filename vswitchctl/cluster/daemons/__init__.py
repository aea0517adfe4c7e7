"""Send requests to the daemons of other hosts, and find out whether they are alive.

For data that the intent database lacks, such as another host's flows and connections, a daemon asks that host
over HTTPS. Only the receipts for a change use a cheaper protocol on the same port (see `channels.py`).

Daemons authenticate each other with certificates whose common name is the host's name. A daemon loads a
changed certificate at the next handshake, unless the key does not match it, as can happen in the middle of a
rotation.

Fan-out and partial results
---------------------------
A daemon *fans out* a client's request for a list to all hosts, if the view class derives from `OnHost`.
Events and ACL logs come from one host, because sequence numbers are local to it, and flows are listed host by
host unless the client sorts them by traffic.

Plans and traces
----------------
Each host of a topology computes its own plan against its devices and flows, so a plan also shows drift on
hosts that the change does not affect. If one host refuses the plan, `apply` stores nothing, whereas a host
that does not reply causes only a warning.

Only the host that receives the file validates it and allocates its addresses and numbers. It sends the others
the differences from a named generation, with the header `vswitchctl-validated-change`. A client cannot use
that header to skip validation, because a daemon accepts it only from another host, and never forwards it with
`?host=NAME`. A host gets the complete document if its state differs, or if it needs the line numbers for a
refusal.

A trace runs entirely in the daemon that receives it. When the packet reaches another host, that host
describes its bridges and ports, and runs the three Open vSwitch commands that a trace needs, but only in
forms that send no packets.
"""
