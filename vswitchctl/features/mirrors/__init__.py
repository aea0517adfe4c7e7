"""Mirrors, which copy the traffic of interfaces to a sensor. See docs/design/mirrors.md."""
