"""The identity of the current API caller, and the limits and headers shared by the daemon and clients."""

import re
from contextvars import ContextVar
from typing import Final

ACTING: ContextVar[str] = ContextVar("acting", default="")
"""The caller of the current API request, such as 'user alice', 'uid 0' or 'token NAME'.

anyio copies this context variable into the worker threads that handle the request.
"""

MAX_WRITE_WAIT: Final = 3600.0
"""The maximum value of the `wait` parameter of an API write request, in seconds.

The environment variable VSWITCHCTL_TIME_SCALE, which scales timeouts, does not affect this limit.
"""

ORIGIN_HEADER: Final = "Vswitchctl-Origin"
"""The HTTP header in which a daemon names the role and the token ID of the user behind a request."""

READER_HEADER: Final = "Vswitchctl-Reader"
"""The HTTP header with which a daemon says that its request may wait for the other host's urgent work."""

USER_HEADER: Final = "Vswitchctl-User"
"""The HTTP header in which a client on the Unix socket sends the user's login name.

The kernel reports only root after sudo. The daemon believes the header, because root is trusted anyway.
"""

USER_NAME: Final = re.compile(r"[\w.@$\\-]{1,64}", re.ASCII)

UNREACHABLE_HOSTS_HEADER: Final = "Unreachable-Hosts"
"""The HTTP header that names the unreachable hosts when a response combines data from several hosts.

The value is a structured list (RFC 9651) of host names, each with a `reason` parameter.
"""

ABSENT_HOSTS_HEADER: Final = "Absent-Hosts"
"""The HTTP header that names the hosts whose data is missing because they are off for maintenance.

The value is a structured list (RFC 9651) of host names. These hosts are not in `Unreachable-Hosts`.
"""

READ_ONLY_POST_SUFFIXES: Final = (
    ":plan",
    ":plan-destroy",
    ":validate",
    "/trace",
    "/trace/switch",
    "/trace/lookup",
)
"""The path suffixes of POST routes that change nothing and therefore need no idempotency key."""

MAYBE_CHANGED: Final = "The change may have been stored, so check that before you repeat it"
"""What a client says if it has sent a write, but has got no complete reply."""

_STORES_NOTHING: Final = re.compile(r"(/api/v1)?/(pings|probes.*|captures.*)|.*:(plan-delete|read|edit)")


def stores_change(method: str, path: str) -> bool:
    """Return whether a request changes something, unlike a plan, a ping or a capture."""
    if method == "POST":
        return not path.endswith(READ_ONLY_POST_SUFFIXES) and not _STORES_NOTHING.fullmatch(path)
    return method in ("PUT", "PATCH", "DELETE")
