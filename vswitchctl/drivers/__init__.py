"""Drivers that perform the I/O on a host, with one driver for each external system."""

import os
import warnings

# os-ken depends on eventlet, and `ovs.poller` imports eventlet only to check that eventlet is not in use.
# Disabling eventlet's DNS resolver shortens that import from 300 ms to 20 ms.
os.environ.setdefault("EVENTLET_NO_GREENDNS", "yes")
warnings.filterwarnings("ignore", r"\s*Eventlet is deprecated")
