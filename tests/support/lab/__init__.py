"""Runs several hosts in namespaces."""
