"""Capture the packets of an endpoint on any host, and follow the endpoint when it migrates."""
