"""Implement `vswitchctl doctor`, which checks a host for network and security problems.

`collect.py` reads the host's state, `checks.py` lists the checks, and `findings.py` reports their results.
Most other modules check one area, such as the kernel.
"""
