"""Runs one script both under Mininet and through the import."""
