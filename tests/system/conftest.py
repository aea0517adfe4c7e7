"""Fixtures that start a real daemon with its database and switch."""

from tests.support.daemon.stack import reused, shared, stack

__all__ = ["reused", "shared", "stack"]
