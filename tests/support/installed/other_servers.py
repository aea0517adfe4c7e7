"""The OVSDB programs of each Debian release, which run on this machine from a cached root directory."""

import shutil
from pathlib import Path

from tests.support.installed.checkout import NotPreparedError
from tests.support.installed.roots import HYPERVISOR, cache_directory


def link_ovsdb_programs(release: int, directory: Path) -> Path:
    """Create a directory for PATH with ovsdb-server and ovsdb-tool of a Debian release."""
    root = next(cache_directory().glob(f"{HYPERVISOR.name}-{release}-*"), None)
    if root is None:
        raise NotPreparedError(f"the root directory of a Debian {release} {HYPERVISOR.name} is missing")
    (loader,) = root.glob("usr/lib/*-linux-gnu/ld-linux*.so.*")
    (directory / "loaders").mkdir(parents=True)
    for program in (root / "usr/sbin/ovsdb-server", root / "usr/bin/ovsdb-tool"):
        # The loader gets the program's name, because a server is recognized by its command line.
        named_loader = shutil.copy(loader, directory / "loaders" / program.name)
        script = directory / program.name
        script.write_text(f'#!/bin/sh\nexec {named_loader} --library-path {loader.parent} {program} "$@"\n')
        script.chmod(0o755)
    return directory
