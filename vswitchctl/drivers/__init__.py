"""One driver per outside system; nothing else does I/O on the host."""

import os
import warnings

# os-ken installs eventlet, and `ovs.poller` imports it only to check that it is not in use. Without its DNS
# resolver, eventlet loads in 20 ms instead of 300 ms.
os.environ.setdefault("EVENTLET_NO_GREENDNS", "yes")
warnings.filterwarnings("ignore", r"\s*Eventlet is deprecated")
