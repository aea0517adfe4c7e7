"""List the VMs of libvirt, attach and detach their NICs, and import the VMs as a topology."""
