"""The networks that vswitchctl defines in libvirt, so that VMs can join them by name."""
