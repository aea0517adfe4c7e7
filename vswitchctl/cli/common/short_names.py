"""Show the only NIC of a VM as 'vm1' instead of 'vm1:52:54:00:aa:00:01'.

The API keeps the full name, which stays valid when the VM gets another NIC. Only a whole word is shortened,
so entity IDs and values in quotes or brackets, which users copy into commands and files, stay as they are.
Documents, JSON and YAML are never shortened.
"""

import re
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from functools import cache
from typing import Final

from vswitchctl.errors import VswitchctlError
from vswitchctl.runtime.control_characters import escape_line
lazy from vswitchctl.api_client.client import Client

_NIC: Final = re.compile(
    r"(?<![^\s(])[\w./-]+(:[0-9a-f]{2}){6}"
    r"(?![\w'\"-]|[.:]\w)"  # The word ends here.
    r"(?![^\[{]*[\]}])"  # No open bracket closes after it.
)

_READ_NAMES: Final = ContextVar[Callable[[], Mapping[str, str]]]("read_short_names", default=dict)


def display_line(text: str) -> str:
    """Return a line as the user sees it, with short names and without control characters."""
    read_names = _READ_NAMES.get()
    return escape_line(_NIC.sub(lambda found: read_names().get(found[0], found[0]), text))


@contextmanager
def short_names(connect: Callable[[], Client]) -> Iterator[None]:
    """Shorten names in this block. The daemon is asked once, and only if a line names a NIC."""

    @cache
    def read_names() -> Mapping[str, str]:
        names = {}
        # Without a reply, the full names are still correct.
        with suppress(VswitchctlError), connect() as client:
            for nic in client.get_json("/interfaces:short-names"):
                for prefix in ("", f"{nic['topology']}/"):
                    names[prefix + nic["name"]] = prefix + nic["node"]
        return names

    token = _READ_NAMES.set(read_names)
    try:
        yield
    finally:
        _READ_NAMES.reset(token)
