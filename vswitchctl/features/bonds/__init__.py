"""Bonds: uplinks that consist of several NICs."""
