"""Ryu's cooperative threads, built on gevent. Only the process of `app run` imports this package."""
