"""The intent database stores the applied topologies, their history and the status of each host.

The *intent* is what users have applied, as opposed to what a host has built from it. It lives in an OVSDB
database, of which each daemon keeps a *replica* in memory. Start reading at `IntentDatabase`, through which
the other packages use it. Each transaction is an `IntentCommand`, which runs again after a conflict.

Users write topologies:

- A `Stored` is a topology with the numbers that were allocated to it, such as VLAN tags and conntrack zones.
  A `Part` is a row with the rows that it refers to, so the part of a Topology row is the whole topology.
- The *generation* counts the versions that users see and can roll back to. The *revision* counts every change
  of the rows, even of a line number, and lets a transaction detect a concurrent write.
- A *claim* reserves a device, a conntrack zone or a VNI for one topology.
- A row's *scope* names its topology, so that a host can replicate only its own topologies.

Hosts write *reports*, and only about themselves:

- They report their status, failed tunnels and addresses, and a `Move` for each VM that has migrated away.
- A *joined NIC* belongs to a VM that has joined a network through libvirt, without being in the file. Its
  table is named Member, which has nothing to do with the *members* of the cluster, which run the database.
- Several hosts may claim the same VM by reporting its NICs. The *holder* is the one whose rows count, which
  follows from *notes*: locks, handovers, disputes and vetoes.

Members write in the name of the cluster:

- A *seal* makes a finished migration final, so that the previous host cannot take the VM back.
- A *reservation* keeps the addresses that a NIC has lost for its MAC address.

See docs/design/intent-database.md, and `joined_nics/__init__.py` for the rules of joined NICs.
"""
