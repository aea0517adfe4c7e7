"""Build the manual as a site with MkDocs, unless the site is up to date. scripts/build-manual runs this.

The plugin and the theme are in this folder. MkDocs is locked in
`requirements/build.txt` and is not installed on hosts. Version 2 drops the plugins and themes of version 1,
so ProperDocs, which continues version 1, is the way forward if a fix is needed. The theme is our own, because
the ready-made ones need inline scripts, other hosts or a web server for their search.

Only the search page has scripts. It loads the sections as a script and searches them with lunr, which also
works from a disk.
"""

import fcntl
import hashlib
import logging
import shutil
import sys
import tempfile
from pathlib import Path

from scripts.manual_site.repository import published_files

HERE = Path(__file__).parent
CHECKOUT = HERE.parents[1]
SITE = "vswitchctl/web_ui/manual_site"
ICON = "vswitchctl/web_ui/src/icon.svg"
CHECKSUM_NAME = "source.sha256"


class BuildError(Exception):
    """Raised if the manual has a fault, such as a broken link. MkDocs has logged the details."""


def install(checkout: Path = CHECKOUT) -> None:
    """Bring the site of a checkout up to date. A failed build leaves the previous site in place."""
    site = checkout / SITE
    workspace = checkout / "build"
    workspace.mkdir(exist_ok=True)
    with (workspace / "manual.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # Several batches of tests need the site at the same time.
        checksum = _source_checksum(checkout)
        recorded = site / CHECKSUM_NAME
        if recorded.is_file() and recorded.read_text() == checksum:
            return
        with tempfile.TemporaryDirectory(dir=workspace, prefix="manual-") as temporary:
            output = Path(temporary) / "site"
            _run_mkdocs(checkout, output)
            shutil.copyfile(checkout / ICON, output / "icon.svg")
            (output / CHECKSUM_NAME).write_text(checksum)
            for path in (output, *output.rglob("*")):
                path.chmod(0o755 if path.is_dir() else 0o644)  # Any user may run `vswitchctl ui`.
            if site.exists():
                shutil.rmtree(site)
            shutil.move(output, site)


def _source_checksum(checkout: Path) -> str:
    sources = [checkout / name for name in (*published_files(checkout), ICON, "requirements/build.txt")]
    for folder in (checkout / "docs", HERE):
        sources += sorted(folder.rglob("[!.]*"))
    digest = hashlib.sha256()
    for path in sources:
        if path.is_file() and "__pycache__" not in path.parts:
            name = path.relative_to(HERE if path.is_relative_to(HERE) else checkout)
            digest.update(b"%s\0%s\0" % (bytes(name), path.read_bytes()))
    return digest.hexdigest()


def _run_mkdocs(checkout: Path, output: Path) -> None:
    # Importing MkDocs takes longer than finding out that the site is up to date.
    from mkdocs.commands.build import build
    from mkdocs.config import load_config
    from mkdocs.exceptions import Abort

    from scripts.manual_site.plugin import ManualPlugin

    config = load_config(str(HERE / "mkdocs.yml"), docs_dir=str(checkout / "docs"), site_dir=str(output))
    config.plugins["manual"] = ManualPlugin(checkout)
    try:
        build(config)
    except Abort as error:
        raise BuildError(error.message) from error


if __name__ == "__main__":
    logging.basicConfig(format="build-manual: %(message)s")
    try:
        install()
    except BuildError:
        sys.exit("build-manual: cannot build the manual; correct the faults above")
