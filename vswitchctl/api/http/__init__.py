"""The API's HTTP server, with rate limits, TLS, authentication, ETags and idempotency keys."""
