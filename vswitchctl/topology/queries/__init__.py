"""Read-only queries of a topology that several packages and features share."""
