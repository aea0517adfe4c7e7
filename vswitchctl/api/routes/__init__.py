"""The routes of the REST API, with one FastAPI router in each file."""
