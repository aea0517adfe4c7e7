"""Ask VMs for their addresses through their TAP devices. See docs/design/virtual-machines.md."""
