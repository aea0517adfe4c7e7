"""Starts a real daemon with its database and switch, and runs commands against it."""
