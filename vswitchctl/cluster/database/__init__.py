"""Manage the Raft cluster of the database servers."""
