"""Recognise a failed import of a module that was compiled for another Python, such as the distribution's."""

import re
import sys
import sysconfig
from pathlib import Path

_OWN_VERSION = sysconfig.get_python_version()

LIBRARY_REMEDY = (
    f"install its package with 'pip install --target DIR --python-version {_OWN_VERSION} --only-binary :all: "
    "PACKAGE', and set PYTHONPATH=DIR"
)
"""With these options, the pip of any Python installs a library for this one."""

_VERSION_TAG = re.compile(r"\.cpython-(\d)(\d+)")
"""The version in the file name of a compiled module: PEP 3149."""


def explain_other_python(error: BaseException | None) -> str:
    """Say which module exists only for another Python, or return '' if the error has a different cause."""
    # A library such as NumPy catches the error, and raises one of its own.
    while isinstance(error, ImportError):
        if error.name and (version := _find_other_version(error.name)):
            return (
                f"the module {error.name} was compiled for Python {version}, "
                f"but vswitchctl runs Python {_OWN_VERSION}"
            )
        error = error.__cause__ or error.__context__
    return ""


def _find_other_version(module: str) -> str:
    for directory in sys.path:
        path = Path(directory, *module.split("."))
        matches = (_VERSION_TAG.search(file.name) for file in path.parent.glob(f"{path.name}.cpython-*.so"))
        versions = {f"{match[1]}.{match[2]}" for match in matches if match}
        if versions and _OWN_VERSION not in versions:
            return max(versions)
    return ""
