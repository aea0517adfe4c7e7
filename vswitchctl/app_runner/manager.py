"""Load the user's apps and serve their bridges, as `ryu-manager` did."""

from __future__ import annotations

import logging
import sys
from typing import NoReturn

from os_ken.base.app_manager import AppManager, OSKenApp
from os_ken.controller.ofp_handler import OFPHandler

from vswitchctl.app_runner import app_errors, shutdown, web_server
from vswitchctl.app_runner.launch import Options, default_address
from vswitchctl.app_runner.listener import Listener
from vswitchctl.app_runner.loading import Loader, load_apps
from vswitchctl.app_runner.settings import Settings, read_tcp_address, start_logging
from vswitchctl.app_runner.spanning_tree import correct_stplib
from vswitchctl.errors import UserError
from vswitchctl.model.document.controllers import LOCAL_PORT_WARNING

LOG = logging.getLogger(__name__)


def main(options: Options) -> NoReturn:
    manager = AppManager.get_instance()
    failure = None
    try:
        shutdown.prepare()
        _run(manager, options)
    except KeyboardInterrupt:
        pass
    except UserError as error:
        failure = f"error: {error}"
    except Exception as error:  # noqa: BLE001 An app can raise anything.
        failure = app_errors.describe(error)
    finally:
        closed = shutdown.close_apps(manager)
    sys.exit(failure or (0 if closed else 1))


def _run(manager: AppManager, options: Options) -> NoReturn:
    settings = Settings(options.settings)
    start_logging()
    names = Loader(options).import_apps(manager)
    settings.finish()
    correct_stplib()
    load_apps(manager, names)
    options = options._replace(listen=_choose_address(options.listen))
    web_socket = web_server.listen()
    listener = Listener(options)
    # The handler's own `start` would listen on TCP on all addresses.
    OFPHandler.start = OSKenApp.start
    contexts = manager.create_contexts()
    manager.instantiate_apps(**contexts)
    web_server.serve(web_socket, contexts.values())
    if options.listen.startswith("tcp:"):
        LOG.warning("warning: %s", LOCAL_PORT_WARNING)
    LOG.info("waiting for the bridges that have the key 'controller: %s'", options.listen)
    listener.serve()


def _choose_address(listen: str) -> str:
    tcp_address = read_tcp_address()
    if listen and tcp_address not in (None, listen):
        raise UserError(
            f"--listen is {listen}, but Ryu's options name {tcp_address}", "give only one address"
        )
    return listen or tcp_address or default_address()
