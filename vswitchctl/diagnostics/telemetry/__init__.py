"""Provide the event journal, Prometheus metrics and traffic counters."""
