"""Call the daemon's REST API. The command line and the Python client both use this package."""
