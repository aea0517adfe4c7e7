"""Take a host out of service without cutting traffic, and say what still depends on it.

Every host saves the rows of the kind `maintenance` for a boot without the database. A host in maintenance
itself says what depends on it, so a host that does not reply is never called safe.

At SIGTERM, the daemon asks systemd whether the machine is shutting down. If so, it treats itself as in
maintenance without storing anything, because only members can write the table. It then serves its API for up
to 20 seconds until the gateways and relays have moved. SIGPWR has the same effect without systemd, which the
lab uses.

To hand over a relay, the host reports the tunnels of that traffic as failed. Every release then chooses the
same paths, which a rule derived from the maintenance would not achieve during an upgrade. The host leaves no
tunnel that is a last path, and none at all unless a host outside maintenance takes over. It also waits until
the daemons behind its tunnels reply, because a host without a daemon would keep sending along the old paths.

Planned absence
---------------
A member that reports a host as safe to switch off first writes that verdict into the row of its maintenance.
A later report withdraws it only for a VM or a namespace, because the other dependencies come and go with
elections. If the host itself gets a VM or a namespace, it asks the members for such a report, since it may be
unable to write the table.

Before each request to a host with this verdict, a daemon probes its port for 0.2 seconds. If nothing accepts
the connection, operations count the host as done with the field `absent`, because older clients know no
further state. A daemon that accepts the connection but hangs remains a failure. The verdict cannot cover a VM
that starts while the host's daemon is stopped or cut off from the members.
"""
