"""Ask VMs for their addresses through their TAP devices. docs/design/virtual-machines.md explains the probes."""
