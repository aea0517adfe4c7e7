"""Finds Mininet's package, which is usually installed outside the Python environment of vswitchctl."""

import importlib
import importlib.util
import site
import subprocess
import sys
from types import ModuleType
from typing import Any, Final

from vswitchctl.distribution import MININET, install_remedy
from vswitchctl.errors import UserError

_LIST_DIRECTORIES: Final = (
    r"import site; print(site.getusersitepackages(), *site.getsitepackages(), sep='\n')"
)


def _distribution_directories() -> list[str]:
    """Return where apt and pip install libraries for the distribution's Python, which is not this one."""
    command = ["/usr/bin/python3", "-Ic", _LIST_DIRECTORIES]
    try:
        return subprocess.check_output(command, text=True).splitlines()
    except OSError, subprocess.CalledProcessError:
        return []


def find_mininet() -> None:
    """Make the libraries of the user and the system importable, after this environment's libraries."""
    own = site.getusersitepackages(), *site.getsitepackages([sys.base_prefix])
    for directory in (*own, *_distribution_directories()):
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
