"""Collect the archive of `doctor --bundle`. See `diagnostics/doctor/bundle/__init__.py`."""
