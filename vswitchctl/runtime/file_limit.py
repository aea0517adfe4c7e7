"""Let a process that has sockets for each namespace or connection open more than the usual 1024 files."""

import resource


def raise_file_limit() -> None:
    """Raise the soft limit of open files to the hard limit."""
    _, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard_limit, hard_limit))
