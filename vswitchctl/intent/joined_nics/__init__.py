"""Store the NICs of the VMs that join a network, with their addresses and the hosts that own them.

The host of a VM writes one row in the table `Member` for each joined NIC, with its addresses, conntrack zone
and meter. These are allocated like automatic addresses, so two hosts never choose one address. The rows
follow a change of the topology in a second write, so a host reports the change as pending until they fit it.

The rows become nodes when they are read, so the compiler, traces and lists treat joined VMs like declared
ones. A joined NIC never displaces anything in the file.

Reservations
------------
A reservation is a row of `Member` that belongs to no host, and is written with the change that takes the
address. A NIC prefers the oldest reservation that the topology allows again.

A member deletes a reservation when its NIC has the address back. It also does so when the NIC has another
address in the subnet, and either the reservation did not come from a change, or its address has gone to
another NIC. Keeping it in these cases could renumber the VM without a plan.

A reservation names its tenant and not the tenant's ID, because a rollback after `destroy` creates a new
tenant, and an address grants no access. The reservations of a destroyed topology last as long as its history.

Assigned addresses
------------------
The key `addresses` belongs to the topology, because a reservation belongs to a MAC address and can be given
away. Every daemon ignores such an address in the row of another VM, so a silent host cannot withhold it. That
VM stays plugged if it has or is assigned another address, and is otherwise refused until its row follows.

The assignment reserves the automatic addresses that it takes from the VM and from the former holder, so both
get them back when the entry is deleted. An assigned address itself is never reserved, because a rollback
restores its entry.

Joined VMs that move
--------------------
During a migration, the rows of the holder stay in effect, and the handover moves the node. The holder
*releases* the VM by deleting its rows as soon as the VM no longer runs there, and the destination has written
its own rows and withdrawn its `Arrival`. From then on, the destination alone decides about the NICs, so a
maintenance waits for the release. If the destination does not answer, the holder waits for a minute.

If a VM is shut off on its holder and another host writes a row, it has been started there, and the holder
deletes its own. It withdraws its handover if the destination has had no row for a minute, as when a transient
VM is shut off there.

References to joined VMs
------------------------
The stored topology keeps references such as `NETWORK/DOMAIN` as the user wrote them. Each joined interface
records its port group and the name that it holds, so the caches need no further input to resolve them. Only
the daemon can do so, however, because the JSON form of a topology omits these records.

If namesakes have the same rank (`names.py`), the locks and the order of joining break the tie, so no clock is
involved.

Claims of several hosts
-----------------------
A host can write anything into its own rows, so two conflicting rows cannot prove which came first. In a
topology with several hosts, each host therefore writes further rows into `Member`, which `notes.py` defines:
*locks*, *handovers*, *disputes* and *vetoes*.

Only one host can lock a domain UUID, a name, an address or a conntrack zone. Any host could acquire a
released lock, so a host keeps its locks after a handover until the members seal the move.

The *holder* of a VM is the host whose rows take effect. The first holder is the host with the VM's lock, and
each handover names the next. If two NICs conflict, the NIC that has the lock wins.

A stored row can have a lower `since` value than the holder's, because releases before 0.7.0 took a VM from a
failed host that way. Such a row still counts, unless the holder disputes it or has a veto, which every
running host writes.

docs/concepts/security.md lists the cases in which a stolen host certificate can still take over a NIC.
"""
