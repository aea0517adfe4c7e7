"""Drivers that perform the I/O on a host, with one driver for each external system."""

import os
import warnings

# `ovs.poller` imports eventlet (a dependency of os-ken) only to check whether it is in use.
# Disabling eventlet's DNS resolver cuts the import time of eventlet from 300 ms to 20 ms.
os.environ.setdefault("EVENTLET_NO_GREENDNS", "yes")
warnings.filterwarnings("ignore", r"\s*Eventlet is deprecated")
