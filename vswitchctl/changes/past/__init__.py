"""Ask the model of the traffic about the stored generations of a topology.

`history --impact`, `history --from` and a blocked `trace` ask the model of the traffic about the stored
generations. They compute their answers on request, so a write stores nothing for them, and a trace that
arrives never reads the history.

The history has no record of the VMs that join by name, so the present ones take part in every generation,
with their present port groups and addresses. If a generation lacks a VM's subnet, the VM gets the address
that a plan would predict, and if it lacks the VM's host, another host.

Routers before release 0.13.0 reached no undeclared machine. The patch of each generation therefore records
whether it was in force before, across or after that upgrade, and a generation that spans it is evaluated
twice.

One kind of traffic
-------------------
A question gets the best verdict of all ways between the declared addresses of its ends, in the order
`allowed`, `undecided`, `one-way` and `blocked`. Unlike `never`, it ignores forged and link-local addresses.
Whatever the file does not decide, such as a DNS rule or an endpoint that may forward, is `undecided`.

A trace asks about its own packet, follows a named endpoint to its earlier primary address, and stops at the
creation of the topology. It adds nothing if the model allows the packet now, because a fault or a lagging
host is then the cause. Nor does it for a size, a conntrack state or headers that the model does not know.

If two changes of a generation would each have sufficed, the search for the responsible line names one of
them.

Limits
------
One request may take the steps of one check of the assertions and 120 trials of that search, and says at which
generation it has stopped. An impact has the limit of `plan --impact`. A tenant's token gets none of these
answers, because generations, callers and lines belong to all tenants.
"""
