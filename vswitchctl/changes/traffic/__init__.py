"""Find the traffic that a change allows or blocks. See docs/design/dry-run.md."""
