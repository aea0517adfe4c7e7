"""Provide the event journal, Prometheus metrics and traffic counters.

Observing the daemon must not slow it down, so events are derived from work that it does anyway, and no timer
reads counters.

Events
------
The daemon derives events such as drift by comparing two consecutive reconcile passes. A detected fault gets
another event only after it has been absent for ten minutes, but a lasting fault, such as a loop, gets one
whenever it starts or ends.

The journal is a ring buffer that the daemon also saves, so that it survives a restart. ACL log lines have a
separate buffer, so that traffic cannot push other events out. A crash can lose the last events, whose numbers
are then used again, so the ID of a server-sent event also identifies the daemon's start. The events about a
deleted tenant can stay, because no tenant's token may read events.

Usage
-----
Prometheus stores the usage, and the daemon only turns the switch's counters into series that never fall. It
adds the difference between two readings to its totals, and saves both in one file of the run directory, so a
restart counts nothing twice. An interface's series have the label `started`, because a query can count a
first sample only if it knows that the series began at zero.

An interface's total comes from its device, whose counters are exact and survive a restart of Open vSwitch.
Only the outside's share needs flows. Open vSwitch credits a packet to every flow of its path, even if a meter
drops it. Behind an inbound limit, a further meter therefore counts instead, which sees only what the limit
has passed. The extra lookup also applies to each flooded copy of an unknown unicast frame for a port with
ACLs or limits.

A counter can vanish between two scrapes, so its final value has one of three origins:

- A TAP device, which vanishes with its QEMU: The kernel's `RTM_DELLINK` event contains it. That of a veth
  device lacks one direction, and the switch keeps no count of a deleted device.
- A removed port, a deleted flow or a changed meter: The driver reads it just before the change.
- Anything that an edit removes or gives to another tenant: The pass reads all counters before it applies the
  edit, and again afterwards.

The daemon adds these values after the pass, and ignores a reading that began before them. A migration is not
an edit, and the source keeps the VM's port until after the handover, so nothing is read during the pause.
Until a host has been scraped, it reads no counters for an edit or a removed port, and discards the other
final values.

Hit counts of ACL rules
-----------------------
A rule has flows on a bridge only while a port there uses its ACL. When they are deleted, the daemon keeps
their counts until the rule is edited, and saves them in a file for its next start. If the topology was edited
while it was stopped, it discards them, because it cannot know which rules have changed.

`acls` adds up the counts of all hosts, so the total survives when a VM migrates or stops. A host never takes
over the counts of another, because the same packets could then be counted twice.
"""
