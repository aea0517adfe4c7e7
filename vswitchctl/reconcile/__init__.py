"""Run the reconcile loop, which compares a host with its topologies and corrects the differences."""
