"""Import the apps that the user names, and those that they require."""

import logging
import sys
from importlib import import_module
from importlib.util import module_from_spec, spec_from_file_location
from pathlib import Path
from types import ModuleType

from os_ken import cfg, utils
from os_ken.base import app_manager
from os_ken.controller import ofp_handler
from os_ken.topology import switches

from vswitchctl.app_runner import aliases
from vswitchctl.app_runner.launch import Options, is_file_name
from vswitchctl.errors import UserError

LOG = logging.getLogger(__name__)


class Loader:
    def __init__(self, options: Options) -> None:
        self._options = options
        self._required: list[str] = []
        # An app that is given as a module may lie in the working directory.
        places = [Path(app).absolute().parent if is_file_name(app) else Path.cwd() for app in options.apps]
        folders = list(dict.fromkeys(map(str, places)))
        sys.path += folders
        aliases.install([*folders, options.samples] if options.samples else folders)
        # os-ken looks for the requiring module on the stack, where the aliases hide it.
        app_manager.require_app = self._require
        # os-ken would take the name of a module for a path if the working directory has such a folder.
        utils.import_module = _import

    def _require(self, app_name: str, api_style: bool = False) -> None:
        self._required.append(app_name)

    def import_apps(self, manager: app_manager.AppManager) -> list[str]:
        """Return the real names of the modules with apps, so that no app runs twice under two names."""
        if self._options.user_flags:
            _import(self._options.user_flags)
        names = {app: _import(app).__name__ for app in self._options.apps}
        empty = [app for app, name in names.items() if manager.load_app(name) is None]
        if len(empty) == len(names):
            raise UserError(f"{empty[0]} defines no subclass of RyuApp", "give the file of an app")
        for app in empty:
            LOG.warning("warning: %s defines no subclass of RyuApp, so it is only imported", app)
        required = [_import(name).__name__ for name in self._required]  # The list can grow meanwhile.
        return [*names.values(), *required]


def load_apps(manager: app_manager.AppManager, names: list[str]) -> None:
    services = [switches.__name__] if cfg.CONF.observe_links else []
    manager.load_apps(list(dict.fromkeys([*names, *services, ofp_handler.__name__])))


def _import(app: str) -> ModuleType:
    if is_file_name(app):
        return _import_file(Path(app).absolute())
    try:
        return import_module(app)
    except ModuleNotFoundError as error:
        if f"{app}.".startswith(f"{error.name}."):
            raise UserError(f"{app} is neither a file nor a module", "give the app's Python file") from error
        raise


def _import_file(file: Path) -> ModuleType:
    """Import a file, unless another app has done so."""
    name = file.stem
    while name in sys.modules:
        if getattr(sys.modules[name], "__file__", None) == str(file):
            return sys.modules[name]
        name += "_"
    spec = spec_from_file_location(name, file)
    if spec is None or spec.loader is None:
        raise UserError(f"{file} is not a Python file", "give a file whose name ends with .py")
    if b"\0" in file.read_bytes():  # Python's error would not name the file.
        raise UserError(f"{file} contains null bytes, as a file in UTF-16 does", "save it as UTF-8")
    module = sys.modules[name] = module_from_spec(spec)
    spec.loader.exec_module(module)
    return module
