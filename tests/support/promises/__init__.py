"""Lists what the code promises, and compares that with the promises of the releases in `tests/compat`."""
