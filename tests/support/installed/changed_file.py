"""A temporary change of the topology file that the site test applies."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

import yaml

from tests.support.installed.site import Site

ORIGINAL_FILE = "/root/shop.yaml"
CHANGED_FILE = "/root/changed.yaml"


@contextmanager
def changed_file(site: Site, edit: Callable[[dict[str, Any]], object]) -> Iterator[None]:
    """Apply an edited copy of the site's file on hv2, and apply the original file after the block."""
    document = yaml.safe_load(site.hv2.path(ORIGINAL_FILE).read_text())
    edit(document)
    site.hv2.write(CHANGED_FILE, yaml.safe_dump(document, sort_keys=False))
    site.hv2.run(f"vswitchctl apply {CHANGED_FILE} --yes")
    try:
        yield
    finally:
        site.hv2.run(f"vswitchctl apply {ORIGINAL_FILE} --yes")
