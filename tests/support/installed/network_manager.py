"""A host whose addresses NetworkManager configures, as on RHEL and Fedora."""

from tests.support.installed.host import Host
from tests.support.installed.roots import Role

NETWORK_MANAGER_HOST = Role("networkmanager", ("busybox", "ethtool", "dbus", "network-manager"))


def ignore_veth_devices_except(host: Host, *nics: str) -> None:
    """Stand in for NetworkManager's udev rule on veth devices, because a booted host runs no udev.

    The NICs of such a host are veth devices too. Like the rule, this file yields to all other configuration.
    """
    exceptions = "".join(f",except:interface-name:={nic}" for nic in nics)
    rule = f"[device-veth]\nmatch-device=driver:veth{exceptions}\nmanaged=false\n"
    host.write("/usr/lib/NetworkManager/conf.d/00-veth.conf", rule)
    host.run("systemctl restart NetworkManager")
