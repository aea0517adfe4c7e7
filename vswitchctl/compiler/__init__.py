"""The compiler, which calculates the devices and flows that a host needs for its topologies."""
