"""The requests and replies of the REST API, which the command line and the web UI show."""
