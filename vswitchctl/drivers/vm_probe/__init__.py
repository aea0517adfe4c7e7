"""Ask VMs for their addresses through their TAP devices.

The daemon writes its health probes directly to the TAP devices, through one packet socket. That socket sees
the replies before Open vSwitch does, so the check needs no flows and also sees frames that port security
drops. A working VM gets one probe for each address, and `drivers/vm_probe/frames.py` explains why that does
not disturb it.

If the VM does not reply, the daemon looks for a changed MAC address with broadcasts, and for a wrong IP
address in the surrounding /24 and at the IPv6 all-nodes address, without claiming an address in use. libvirt
sends no event when a NIC's link is set down, so the daemon also reads the XML again. One check scans for at
most 16 interfaces, and reads at most 50 VMs.
"""
