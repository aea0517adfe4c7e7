"""Tools that inspect and troubleshoot a running network. Features can add their own checks."""
