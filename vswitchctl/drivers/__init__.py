"""Drivers that perform the I/O on a host, with one driver for each external system."""

import os
import warnings

# Disable eventlet's DNS resolver, which cuts eventlet's import time from 300 ms to 20 ms.
# eventlet is installed with os-ken, and `ovs.poller` imports it even though it is not used.
os.environ.setdefault("EVENTLET_NO_GREENDNS", "yes")
warnings.filterwarnings("ignore", r"\s*Eventlet is deprecated")
