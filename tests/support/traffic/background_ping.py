"""Runs ping in the background while a test observes its packets."""

import contextlib
import subprocess
from collections.abc import Iterator


@contextlib.contextmanager
def pinging(namespace: str, address: str, *options: str) -> Iterator[None]:
    argv = ["ip", "netns", "exec", namespace, "ping", "-n", "-i", "0.2", *options, address]
    with subprocess.Popen(argv, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as started:
        try:
            yield
        finally:
            started.kill()
