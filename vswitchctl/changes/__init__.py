"""Plan and check topology changes before they affect a host, store them, and track their progress."""
