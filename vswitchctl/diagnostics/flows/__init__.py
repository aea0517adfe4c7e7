"""Flow queries: selection, match against a packet, names for numbers in flows."""
