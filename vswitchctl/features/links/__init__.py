"""Links that fail or emulate real ones: BFD on redundant veth links, holding a link down, and `emulate`."""
