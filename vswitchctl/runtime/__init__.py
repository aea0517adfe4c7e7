"""Helpers for all layers: background threads, queues, caches, the log, timeouts and safe text."""
