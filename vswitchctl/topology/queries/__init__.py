"""Read-only queries of a topology document, which the engines and several features share."""
