"""Decide what a host that is no member of the cluster may write to the database."""
