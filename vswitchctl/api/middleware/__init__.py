"""The steps that every request to the API passes, such as access control and idempotency."""
