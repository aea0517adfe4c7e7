"""Implement `vswitchctl doctor`, which checks a host for network and security problems.

`collect.py` reads the host's state, `checks.py` lists the checks, and `findings.py` reports their results.
Most other modules check one area, such as the kernel.

Most checks of `doctor` are pure functions of facts that it has collected first. A fact that cannot be read is
absent from their input, so one fault produces one message instead of many.
"""
