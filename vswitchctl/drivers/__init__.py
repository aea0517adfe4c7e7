"""Drivers that perform the I/O on a host, with one driver for each external system."""

import os
import warnings

# The ovs library imports eventlet (installed with os-ken), but vswitchctl does not use it.
# Disabling eventlet's DNS resolver cuts eventlet's import time from 300 ms to 20 ms.
os.environ.setdefault("EVENTLET_NO_GREENDNS", "yes")
warnings.filterwarnings("ignore", r"\s*Eventlet is deprecated")
