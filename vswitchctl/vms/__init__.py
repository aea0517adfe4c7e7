"""List, import and migrate VMs, and reconnect those that were restarted on another host.

The reasons for the handling of VMs are in these places:
- `drivers/libvirt/__init__.py`: how a VM's TAP device is found and plugged
- `features/libvirt_networks/__init__.py`: the networks that VMs join by name
- `intent/joined_nics/__init__.py`: the addresses of those VMs, and which host holds each
- `migration/__init__.py` and `recovery/__init__.py`: VMs that change their host
"""
