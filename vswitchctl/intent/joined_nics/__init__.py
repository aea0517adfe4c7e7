"""Store the NICs of the VMs that join a network, with their addresses and the hosts that own them."""
