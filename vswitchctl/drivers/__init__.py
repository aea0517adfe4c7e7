"""Drivers that perform the I/O on a host, with one driver for each external system."""

import os
import warnings

# The ovs library imports eventlet if it is installed, as it still is after an upgrade with pip from 0.11.0.
# Disabling eventlet's DNS resolver cuts eventlet's import time from 300 ms to 20 ms.
os.environ.setdefault("EVENTLET_NO_GREENDNS", "yes")
warnings.filterwarnings("ignore", r"\s*Eventlet is deprecated")
