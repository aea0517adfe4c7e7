"""Start and record live migrations, and move the ports and connections of a VM to its new host.

The network must follow a VM whichever tool migrates it, so the daemons observe a migration instead of
directing it. Each one computes its rows in the intent database from the current state of libvirt, its ports
and the other rows. A daemon that was stopped meanwhile thus reaches the same result, and has no steps to
resume or clean up.

`state_machine.py` explains the rows `Arrival` and `Move`. The `Move` is also called the *handover*.

Only the host that holds a VM can hand it over, so a compromised host cannot simply attract the traffic of
other hosts' VMs. The members act for that host if it is dead or its daemon is stopped. A movable namespace
uses the same rows.

Seals
-----
The source can withdraw its handover, because the migration can still fail. That right must end, or every host
that has ever held a VM could take it back. Each member therefore lists the handovers once a minute, and
*seals* those that it has seen twice:

- For a declared VM or a namespace, it writes a `Move` row with the same number and an empty `host`. Readers
  follow the migrations from that row instead of from the host in the topology file, and ignore all earlier
  hosts.
- For a joined VM, it gives the locks to the new host and deletes the rows of the others. A member that runs
  the topology does so at once if the source has released the VM, which normally ends a migration.

If a migration stays paused past its seal and then fails, the destination hands the VM back.

Switch-over
-----------
The latency of the database does not add to the downtime, because the source acts on its own handover
immediately, and forwards the packets that other hosts still send to it.

During the pause, the daemons compete with QEMU for the processor, so they postpone dnsmasq, connection limits
and the history. Above all, every host compiles the flows for the new location as soon as the destination
reports the incoming VM, for at most two migrations at a time. It does not install them yet, so a false report
cannot redirect traffic. The pass that sees the handover installs them before it reads the host, which takes
longer with every VM.

Gratuitous ARP and RARP
-----------------------
The destination announces the VM, and the addresses that the source had learned behind its port, immediately
after the handover, so that frames from the LAN are queued there during the pause too.

Migration history
-----------------
The destination records each migration with its own clock, and keeps the last 50. The source stores its
measurements in separate rows, relative to the handover, which both hosts observe.
"""
