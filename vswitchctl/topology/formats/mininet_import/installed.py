"""Finds Mininet's package, which is usually installed outside the Python environment of vswitchctl."""

import importlib
import importlib.util
import site
import sys
from types import ModuleType
from typing import Any, Final

from vswitchctl.distribution import MININET, install_remedy
from vswitchctl.errors import UserError

_DEBIAN_PACKAGES: Final = "/usr/lib/python3/dist-packages"


def find_mininet() -> None:
    """Make the libraries of the user and the system importable, after this environment's libraries."""
    for directory in (site.getusersitepackages(), *site.getsitepackages([sys.base_prefix]), _DEBIAN_PACKAGES):
        site.addsitedir(directory)
    if importlib.util.find_spec("mininet") is None:
        raise UserError(
            "the import needs Mininet's Python package, which is not installed",
            f"{install_remedy(MININET)}, or with 'pip install --pre mininet'",
        )
    if importlib.util.find_spec("distutils") is None:
        # Mininet 2.3.0 imports this class, which Python 3.12 has removed, to check Open vSwitch's version.
        version: Any = ModuleType("distutils.version")
        version.StrictVersion = str
        sys.modules[version.__name__] = version


def mininet(module: str) -> Any:
    """Return a module of Mininet, such as 'node'. `find_mininet` must have run."""
    return importlib.import_module(f"mininet.{module}")
