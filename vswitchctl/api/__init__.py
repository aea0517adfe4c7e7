"""The REST API of the daemon, with one FastAPI router for each resource type."""
