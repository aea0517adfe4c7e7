"""The expected reachability matrix, and its proof against the flows and by real packets."""
