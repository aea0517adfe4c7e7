"""The event journal, metrics, counters and the log of ACLs."""
