"""Trace the path of a packet through the switches, and explain why packets are delivered or dropped."""
