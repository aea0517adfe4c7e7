"""Port security: an endpoint may send only from its own MAC and IP addresses."""
