"""The flows and probe frames for physical LANs."""
