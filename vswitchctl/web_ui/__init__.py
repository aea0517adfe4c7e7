"""Serve the web UI, which uses the REST API to show a live view of the network."""
