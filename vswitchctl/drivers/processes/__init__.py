"""Start, supervise, control and stop Open vSwitch and the server of vswitchctl's own database.

Forwarding, DHCP and DNS run outside the daemon, so that it can crash or be upgraded without interrupting
them. A supervisor restarts `ovsdb-server`, `ovs-vswitchd` and a member's relay and filter with back-off. The
daemon restarts the DHCP keeper at most once in 10 seconds, whereas a dead supervisor is only reported.

The supervisor is a separate process, so it also works while the daemon is stopped. The `--monitor` option of
Open vSwitch cannot replace it, because that does not restart a process that was killed, as happens when
memory runs out.

Under systemd, there is no supervisor. systemd restarts the daemon, which itself supervises the server of the
intent database, and `KillMode=process` keeps that server running during a restart.

Upgrade
-------
A new minor version of the schema only adds tables and columns. The first upgraded host can therefore convert
the intent database online, and older daemons keep working with it.

The members may have different versions of Open vSwitch. Since version 3.2, a conversion writes a Raft entry
on which 3.1.0 aborts, so a server gets the option `--disable-file-no-data-conversion` if it knows it. A
member that runs without the option is restarted before it converts the schema.

Updates of dnsmasq and Open vSwitch
-----------------------------------
dnsmasq and the database servers outlive the daemon, so a package update alone would not reach them.
vswitchctl therefore records the inode, size and time of their programs and libraries next to the pidfile, and
`doctor` reports a change. No process is stopped unless the new program runs.

- `dnsmasq`: The keeper checks every 10 seconds, and clients keep their leases.
- Server and relay of the intent database: The daemon checks every 30 seconds. A member restarts only if the
  others keep the quorum, so a cluster of two needs a manual restart. A leader hands over its role first.
- Private Open vSwitch: The operator restarts it, because that interrupts the traffic.

An automatic update can reach all members at once, so they take turns of 10 seconds by their clocks. If the
clocks disagree, two can restart together, and the cluster refuses changes until one is back.
"""
