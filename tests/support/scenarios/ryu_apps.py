"""The apps of the guide on OpenFlow apps, and a controller that runs them."""

import os
import socket
import subprocess
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from tests.support import documents
from tests.support.waiting import until

GUIDE = "docs/how-to/run-an-openflow-app.md"
HUB, PLUG_IN = (block.text for block in documents.blocks("python", GUIDE))


@contextmanager
def controller(
    home: Path, sources: dict[str, str], *options: str, env: Mapping[str, str] = os.environ
) -> Iterator[subprocess.Popen]:
    """Run apps, which print into the file `output`, and kill them at the end. `env` selects a daemon."""
    for name, source in sources.items():
        (home / name).write_text(source)
    command = [Path(sys.executable).with_name("vswitchctl"), "app", "run", *sources, *options]
    environment = {**env, "HOME": str(home)}
    with (
        (home / "output").open("w") as output,
        subprocess.Popen(command, cwd=home, env=environment, stdout=output, stderr=output) as process,
    ):
        try:
            yield process
        finally:
            process.kill()
            print((home / "output").read_text())


def until_listening(home: Path) -> str:
    """Wait until the apps of `controller` have started, and return what they have printed."""
    until(lambda: "waiting for the bridges" in (home / "output").read_text(), "the apps have started", 60)
    return (home / "output").read_text()


def free_port() -> str:
    with socket.create_server(("127.0.0.1", 0)) as free:
        return str(free.getsockname()[1])
