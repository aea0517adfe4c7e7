"""Builds, sends and counts real packets."""
