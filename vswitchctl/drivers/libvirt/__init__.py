"""The libvirt driver, which reads domains and networks, migrates VMs and hot-plugs NICs.

TAP devices
-----------
When the daemon moves a TAP device to Open vSwitch, the kernel discards the VLAN and isolation settings of the
old bridge port, so the ownership mark saves them. A NIC that is declared in its present Linux bridge gets no
mark, so applying the output of `vswitchctl import` changes nothing.

The nftables table of `drivers/netlink/bridge_guard.py` matches on the device group, so it also works while
the daemon is stopped.

`virsh update-device --live` can also move a TAP device, and libvirt sends no event for that. The daemon
therefore rereads the XML before it moves a device out of an unexpected bridge. If a joined NIC's XML and its
row name different networks, the NIC has no port until the row is replaced, so it leaves its old network even
while the database accepts no changes.

Start of a VM
-------------
libvirt reports a VM's start only when QEMU runs, long after creating the TAP device. The daemon therefore
queries libvirt as soon as an unknown TAP device appears, and so plugs most NICs before the VM boots. It never
plugs a device that libvirt has not identified, because neither a name nor a MAC address proves which VM owns
it. In the worst case, a NIC waits for the running pass and for its own.

The daemon reads and compiles only the new VM, unless its conntrack zone had another holder.

To delete a TAP device, libvirt briefly creates it again. A change whose device has disappeared therefore does
not count as a failure, because the back-off would delay the next device of that name.

When libvirt does not reply
---------------------------
A call to libvirt can block for as long as libvirtd hangs or a domain has a running job. Each connection
therefore has its own threads, and the reconcile loop uses the last reply, so no NIC is disconnected
meanwhile. A restarted daemon identifies the NICs from the `external_ids` of their ports, but only if the TAP
device has an ownership mark. A port survives a reboot, after which its name may belong to another VM's
device.
"""

from vswitchctl.drivers.libvirt.driver import LibvirtDriver

__all__ = ["LibvirtDriver"]
