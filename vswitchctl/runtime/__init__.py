"""The background threads, queues, caches, log and timeouts that all parts of the daemon use."""
