"""Serves the REST API without a host below it, and calls the API and the command line."""
