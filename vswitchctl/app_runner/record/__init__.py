"""Record what the apps do, for their log, for traces and for the Python client."""
