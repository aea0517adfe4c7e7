"""Make the package `ryu` another name for `os_ken`, which is its maintained fork."""

from __future__ import annotations

import sys
from collections.abc import Sequence
from importlib import import_module
from importlib.abc import Loader, MetaPathFinder
from importlib.machinery import ModuleSpec, PathFinder
from importlib.util import find_spec
from types import ModuleType

from os_ken import exception
from os_ken.base import app_manager


class _Aliases(MetaPathFinder, Loader):
    def __init__(self, folders: Sequence[str]) -> None:
        self._folders = folders

    def find_spec(self, name: str, path: Sequence[str] | None, *_: object) -> ModuleSpec | None:
        package, _dot, rest = name.partition(".")
        if name.rpartition(".")[0] == "os_ken.app":
            # os-ken lacks Ryu's sample apps, on which many apps build, so they may lie beside the apps.
            spec = PathFinder.find_spec(name, [*(path or ()), *self._folders])
        elif package == "ryu":
            spec = find_spec(_real_name(name)) and ModuleSpec(name, self)
        else:
            return None
        if spec is None:
            # Python would hide a ModuleNotFoundError of `from ryu.app import NAME` behind os-ken's name.
            raise MissingPart(f"ryu.{rest}")
        return spec

    def exec_module(self, module: ModuleType) -> None:
        sys.modules[module.__name__] = import_module(_real_name(module.__name__))


class MissingPart(ImportError):
    """An app imports a module of Ryu that os-ken does not have. The argument is its name."""


def _real_name(name: str) -> str:
    return "os_ken" + name.removeprefix("ryu")


def install(folders: Sequence[str]) -> None:
    """Let apps import `ryu`. `folders` may hold sample apps of Ryu, such as simple_switch_13.py."""
    app_manager.RyuApp = app_manager.OSKenApp
    exception.RyuException = exception.OSKenException
    sys.meta_path.insert(0, _Aliases(folders))
