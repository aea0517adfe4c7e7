"""Resolve the names in a topology to objects, so that no reader has to work them out by itself.

    written file ---+
                    +--> effective topology --> endpoints, NAT entries, networks --> compiler, model,
    facts of hosts -+    (`Stored.topology`)    (this package)                       lists and traces

The effective topology adds what the file does not spell out: the VMs that have joined, their migrations, and
what libvirt says about an adopted network. Its references are still text, such as 'web1:eth0' or
'default/web:80'. The records of this package follow those references.

A record is a view of one topology, and works out each property when a reader asks for it. It therefore costs
a change nothing, and is never stale. Do not return a record from a cached function, because two records are
never equal, and because each keeps its topology alive.

The records also work on a written topology, in which a name that only libvirt knows leads nowhere yet.
"""
