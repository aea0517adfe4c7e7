"""Health checks for the targets of port forwards.

The bridge that performs NAT for a router also probes the targets of its port forwards, over the same links as
the clients' connections. The hosts exchange no results, so a dead host or a broken link looks like a silent
target, whereas neither a stopped daemon on another host nor a lost quorum affects the checks.

The probe namespace
-------------------
Probes are ordinary TCP sockets in a namespace without listeners or a link to the host's IP stack. They use no
packet-ins, because a busy ACL log could exhaust a tenant's share and make working targets fail.

A probe goes to the first port of a range, and ends with a TCP reset. An HTTP probe has the user agent
`vswitchctl-health-check`, sends the target's address and port as `Host`, and follows no redirect.

One thread runs all probes with asyncio, so no reply may cost much processor time. A probe therefore parses
only the status line, and reads at most 16 KiB in 100 pieces for the header, and as much again for the body.
If the daemon cannot open a socket, or notices a timeout more than half a second late, the health is `unknown`
and the flows do not change.

The path of a probe
-------------------
A probe uses the gateway's IP address, so the network needs no spare one. Because every bridge has that
gateway, the probe carries the number of its bridge in its source port and MAC address.

Probes and replies bypass conntrack, ACLs and audit mode, because a target's rules admit its clients and need
not admit its gateway. The tables check_from and check_to therefore confine them to the checked ports and the
probe namespaces. Port security and rate limits still apply.

Each possible holder of a virtual IP gets a copy of the probe, so the check does not depend on what the router
has learned.

A system on a physical LAN or a Linux bridge *between* two bridges can forge a probe in its own network, but
it can also forge any source address that an ACL allows.

From results to flows
---------------------
A new target counts as working. When one fails, only its shares move, and `failed-targets.json` keeps the
failure across a restart.

Conntrack keeps the target of an unanswered connection for as long as the client repeats its SYN. Once the
flows avoid a target, a worker therefore deletes these entries, and again a second later, because the datapath
uses its old flows for a moment. A client that reconnects from the same port without a reset still stays with
a dead target.
"""
