"""The hosts of one test, which are powered off and deleted together."""

import tempfile
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

from tests.support.installed.disk import Disk
from tests.support.installed.host import Host


class Hosts(ExitStack):
    def __init__(self) -> None:
        super().__init__()
        self._hosts: list[Host] = []
        self._directory = Path(self.enter_context(tempfile.TemporaryDirectory(prefix="hosts-")))

    def __iter__(self) -> Iterator[Host]:
        return iter(self._hosts)

    def boot(self, name: str, root: Path, plug_nics: Callable[[Host], None] | None = None) -> Host:
        """Boot a new host from a cached root directory. The host may have the name of a lost host."""
        host = Host(name, Disk.overlay(root, self._directory / f"{name}-{len(self._hosts)}"), plug_nics)
        self._hosts.append(host)
        self.callback(host.power_off)
        host.boot()
        return host
