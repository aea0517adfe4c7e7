"""Store the API tokens."""
