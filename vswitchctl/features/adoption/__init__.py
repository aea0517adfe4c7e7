"""Switch the VMs of a libvirt network or a Linux bridge, which keeps all of its services."""
