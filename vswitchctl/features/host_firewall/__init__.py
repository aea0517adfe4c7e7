"""The host's own firewall, which can drop the packets that cross the Linux bridges of a topology."""
