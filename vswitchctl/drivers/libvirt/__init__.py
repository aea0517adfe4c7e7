"""The libvirt driver, which reads domains and networks, migrates VMs and hot-plugs NICs."""

from vswitchctl.drivers.libvirt.driver import LibvirtDriver

__all__ = ["LibvirtDriver"]
