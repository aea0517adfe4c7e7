"""Code that all commands share: the API client, the global options and the output functions."""
