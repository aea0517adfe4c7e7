"""Propose the topology file that takes over a libvirt network or a Linux bridge with its VMs."""
