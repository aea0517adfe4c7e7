"""Make the package `ryu` another name for `os_ken`, which is its maintained fork."""

import sys
from collections.abc import Sequence
from importlib import import_module
from importlib.abc import Loader, MetaPathFinder
from importlib.machinery import ModuleSpec, PathFinder
from importlib.util import find_spec
from types import ModuleType
from typing import cast

import os_ken
import ovs.db.idl
from os_ken import exception
from os_ken.base import app_manager

from vswitchctl.app_runner import supplied


class _Aliases(MetaPathFinder, Loader):
    def __init__(self, folders: Sequence[str]) -> None:
        self._folders = folders

    def find_spec(self, name: str, path: Sequence[str] | None, *_: object) -> ModuleSpec | None:
        package, _dot, rest = name.partition(".")
        if name.rpartition(".")[0] == "os_ken.app":
            spec = self._find_sample(name, path or ())
        elif package == "ryu":
            spec = self._find_alias(name, f"os_ken{name.removeprefix('ryu')}")
        else:
            return None
        if spec is None:
            # Python would hide a ModuleNotFoundError of `from ryu.app import NAME` behind os-ken's name.
            raise MissingPart(f"ryu.{rest}")
        return spec

    def _find_sample(self, name: str, path: Sequence[str]) -> ModuleSpec | None:
        """Find a module of `ryu.app`. The user's file comes before ours, because it may have changes."""
        last_name = name.rpartition(".")[2]
        ours = self._find_alias(name, f"{supplied.__name__}.{last_name}")
        if last_name in ("wsgi", "ws_topology"):  # Ryu's files need its own web server.
            return ours
        theirs = PathFinder.find_spec(name, [*path, *self._folders])
        if theirs is None or theirs.origin is None:  # A mere folder of that name does not hide our module.
            return ours or theirs
        return theirs

    def _find_alias(self, name: str, real_name: str) -> ModuleSpec | None:
        if real_name in sys.modules or find_spec(real_name):
            return ModuleSpec(name, self, loader_state=real_name)
        return None

    def exec_module(self, module: ModuleType) -> None:
        real_name = cast(ModuleSpec, module.__spec__).loader_state
        real = sys.modules[module.__name__] = import_module(real_name)
        if speaker := vars(real).get("OSKenBGPSpeaker"):
            vars(real)["RyuBGPSpeaker"] = speaker


class MissingPart(ImportError):
    """An app imports a module of Ryu that os-ken does not have. The argument is its name."""


def install(folders: Sequence[str]) -> None:
    """Let apps import `ryu`. `folders` may hold sample apps of Ryu, such as rest_router.py."""
    os_ken.version = "4.34"  # This was the last release of Ryu.
    os_ken.version_info = (4, 34)
    app_manager.RyuApp = app_manager.OSKenApp
    exception.RyuException = exception.OSKenException
    # `ryu.lib.ovs` converts values with this function, which ovs 4.0 lacks. A UUID can stand for its row.
    ovs.db.idl._uuid_to_row = lambda atom, _base: atom
    sys.meta_path.insert(0, _Aliases(folders))
