"""One driver per outside system; nothing else does I/O on the host."""

import sys

# `ovs.poller` imports eventlet, with dnspython 250 ms and 20 MB, where os-ken has installed it, only to check
# whether it is in use. It is not. None: there is no such module.
sys.modules.setdefault("eventlet", None)  # type: ignore[arg-type]
