"""Listen on sockets, end TLS, and bound what a client can send. The API and the join server use it."""
