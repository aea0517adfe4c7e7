"""Decide what a host that is not a member of the cluster may write to the database."""
