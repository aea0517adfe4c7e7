"""The check that the prefixes which the host routes to a topology leave its other routes alone."""
