"""Load the user's apps and serve their bridges, as `ryu-manager` did."""

from __future__ import annotations

import json
import logging
import signal
import sys
from importlib.util import module_from_spec, spec_from_file_location
from pathlib import Path

from os_ken import cfg
from os_ken.base.app_manager import AppManager, OSKenApp
from os_ken.controller.ofp_handler import OFPHandler
from os_ken.topology import switches

from vswitchctl.app_runner import aliases
from vswitchctl.app_runner.launch import Options
from vswitchctl.app_runner.listener import Listener
from vswitchctl.errors import UserError

LOG = logging.getLogger(__name__)

_SERVICES = {"os_ken.topology.api": switches.__name__, "os_ken.app.ofctl.api": "os_ken.app.ofctl.service"}
"""The app behind each API module. os-ken finds the importer on the stack, where the alias hides it."""


def main(argument: str) -> None:
    options = Options(*json.loads(argument))
    logging.basicConfig(level=logging.DEBUG if options.verbose else logging.INFO, format="%(message)s")
    signal.signal(signal.SIGINT, signal.SIG_DFL)  # Any green thread could swallow a KeyboardInterrupt.
    try:
        _run(options)
    except UserError as error:
        sys.exit(f"error: {error}")


def _run(options: Options) -> None:
    cfg.CONF(["--observe-links"] if options.observe_links else [], project="os_ken", default_config_files=[])
    manager = AppManager.get_instance()
    _load(manager, options)
    listener = Listener(options)
    # The handler's own `start` would listen on TCP on all addresses.
    OFPHandler.start = OSKenApp.start
    manager.instantiate_apps(**manager.create_contexts())
    LOG.info("waiting for the bridges that have the key 'controller: %s'", options.listen)
    listener.serve()


def _remedy_for(missing_module: str) -> str:
    if missing_module in ("ryu.app.wsgi", "ryu.app.ofctl_rest"):
        return "remove the app's REST API. To read flows and counters, use the daemon's routes under /stats"
    if missing_module.startswith("ryu.app."):
        return "remove the import, or if it is a sample app of Ryu, put its file beside yours"
    return "remove the import"


def _load(manager: AppManager, options: Options) -> None:
    folders = list(dict.fromkeys(str(Path(file).parent) for file in options.files))
    sys.path += folders
    aliases.install(folders)
    names = []
    for file in options.files:
        try:
            name = _import_file(Path(file))
        except aliases.MissingPart as error:
            raise UserError(
                f"{file} needs {error}, a part of Ryu that os-ken does not have", _remedy_for(str(error))
            ) from error
        if manager.load_app(name) is None:
            raise UserError(f"{file} defines no subclass of RyuApp", "give the file of an app")
        names.append(name)
    names += [service for api, service in _SERVICES.items() if api in sys.modules]
    if options.observe_links:
        names.append(switches.__name__)
    manager.load_apps(list(dict.fromkeys([*names, OFPHandler.__module__])))


def _import_file(file: Path) -> str:
    """Import a file unless another app has done so, and return the name of its module."""
    name = file.stem
    while name in sys.modules:
        if getattr(sys.modules[name], "__file__", None) == str(file):
            return name
        name += "_"
    spec = spec_from_file_location(name, file)
    if spec is None or spec.loader is None:
        raise UserError(f"{file} is not a Python file", "give a file whose name ends with .py")
    sys.modules[name] = module_from_spec(spec)
    spec.loader.exec_module(sys.modules[name])
    return name
