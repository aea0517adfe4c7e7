"""The routes of the REST API, with one router in each file."""
