"""The networks that vswitchctl defines in libvirt, so that VMs can join them by name.

Unless it is adopted, a network with the key `libvirt` has an isolated Linux bridge as its placeholder, which
libvirt creates by itself, so a VM can start without the daemon and with any Open vSwitch. A NIC that *joins*
the network is connected to the local bridge that already carries it, or else to the host's first bridge in
the file.

libvirt cannot change the MTU of a running network, and restarting it could make a VM's start fail. The daemon
therefore changes only the stored definition, and sets the MTU of the devices itself. A NIC outside these
networks may rely on its original MTU, so the daemon never goes below that, and keeps it in
`original-mtus.json` until it releases the NIC.

A guest may keep an MTU of 1500, so in a network with a smaller one, a health check samples the long frames on
each TAP device.

The daemon replaces libvirt's lease file atomically (`drivers/libvirt/lease_file.py`). The file is
undocumented, but libvirt 9.0 and 11.3 read it alike, and invalid content breaks only the queries for leases.

`intent/joined_nics/__init__.py` explains how the joined NICs are stored.
"""
