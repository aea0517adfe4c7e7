"""Send packet samples and port counters to sFlow collectors. docs/design/sflow.md explains the design."""
