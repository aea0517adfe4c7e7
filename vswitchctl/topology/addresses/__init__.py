"""Address ranges, and the allocation of addresses for `ip: auto`."""
