"""Write a topology for the VMs and bridges that a host already has."""
