"""Reconnect a VM that was restarted on another host, and keep a second copy of it unplugged.

After a failure, a host may have to boot without the intent database, or run a VM of a dead host. Either way,
it must avoid connecting two copies of one VM. Fencing is left to the operator or the program that restarts
the VMs, because vswitchctl controls neither the power of a host nor its storage.

Admission of VMs
----------------
A host that uses its saved topologies searches for a VM before it plugs it or answers ARP for its floating IP.
Its three probes (RFC 5227) avoid the VM's MAC address, which would draw its traffic to this host. They get no
reply through tunnels, because a network without an uplink drops frames for unknown MAC addresses.

Handover in place of a dead host
--------------------------------
A host that runs another host's VM writes an `Arrival` row, as in a migration. The first member that finds the
old host dead writes the *handover* as a seal, which that host cannot undo if it returns.

One case needs no vote. If a VM still has its ports on the source host of its latest migration, that migration
may have failed, so the source can take it back. A VM that is started there again or that migrates back needs
a handover.

Handover in place of a stopped daemon
-------------------------------------
A host whose daemon is stopped is alive and keeps its VMs, but cannot hand over a VM that migrates away. The
new host's `Arrival` row proves nothing, so each member asks the old host's libvirt once a second while the
row waits. If the domain is undefined, shut off or only serving post-copy pages there, the member writes the
same handover as for a dead host, unless two hosts claim the VM. Unlike probes, this protects a VM that never
replies.

The member connects read-only. Only `qemu:///system` can be asked, so a member with several `libvirt_uris`
writes no such handover.

Copies
------
A plugged VM that the database assigns to another host is not always a second copy, because it may have just
migrated and the handover may be late. The host therefore unplugs it only if the assigned host also runs it,
or if that host does not reply and the VM previously belonged to this one. The TAP device keeps its ownership
mark, so a restarted daemon does not plug it again.

The LAN may have learned to send traffic to the copy, so the assigned host then announces the VM's MAC
addresses and floating IPs again.
"""
