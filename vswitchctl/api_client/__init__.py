"""Call the daemon's REST API. The command line and the Python client both use this package.

The client repeats a request only after the status 429 with `Retry-After`.
"""
