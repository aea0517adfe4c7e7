"""Hosts that run vswitchctl as users do: from the Debian package, under systemd.

The scripts run `prepare` and `try_package` without a virtual environment, so these two modules must not
depend on anything but the standard library.
"""
