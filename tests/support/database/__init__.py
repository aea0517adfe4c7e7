"""Runs real servers and clients of the intent database."""
