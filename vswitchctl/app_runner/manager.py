"""Load the user's apps and serve their bridges, as `ryu-manager` did."""

import logging
import sys
from typing import NoReturn

import gevent
from os_ken.base.app_manager import AppManager, OSKenApp
from os_ken.controller.ofp_handler import OFPHandler
from os_ken.lib import hub

from vswitchctl.app_runner import (
    addresses,
    app_errors,
    applied_bridges,
    cached_drops,
    empty_tables,
    shutdown,
    web_server,
)
from vswitchctl.app_runner.launch import Options, default_address
from vswitchctl.app_runner.link_timeouts import correct_link_timeouts
from vswitchctl.app_runner.listener import Listener
from vswitchctl.app_runner.loading import Loader, load_apps
from vswitchctl.app_runner.preferred_version import choose_service
from vswitchctl.app_runner.readiness import report_if_asked
from vswitchctl.app_runner.record.recorder import Recorder
from vswitchctl.app_runner.settings import Settings, check_values, read_tcp_address, start_logging
from vswitchctl.app_runner.spanning_tree import correct_stplib
from vswitchctl.errors import UserError
from vswitchctl.model.document.controllers import LOCAL_PORT_WARNING
from vswitchctl.runtime import sandbox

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


def _run(manager: AppManager, options: Options) -> None:
    settings = Settings(options.settings)
    start_logging()
    addresses.install()
    names = Loader(options).import_apps(manager)
    settings.finish()
    correct_stplib()
    correct_link_timeouts()
    load_apps(manager, names)
    web_socket = web_server.listen()
    listeners = _listen(options)
    served = [listener.address for listener in listeners]
    applied_bridges.call_in(options, served)
    # The handler's own `start` would listen on TCP on all addresses.
    OFPHandler.start = OSKenApp.start
    recorder = Recorder(manager)
    contexts = manager.create_contexts()
    manager.instantiate_apps(**contexts)
    check_values()
    cached_drops.clear_on_connection()
    if options.clear_tables:
        empty_tables.clear_on_first_connection()
    recorder.serve(served)
    web_server.serve(web_socket, contexts.values())
    _announce(served, options)
    report_if_asked(manager)
    service = choose_service(manager.applications.values())
    threads = [hub.spawn(listener.serve, service, raise_error=True) for listener in listeners]
    gevent.joinall(threads, raise_error=True)


def _announce(addresses: list[str], options: Options) -> None:
    if sandbox.is_inside() and not options.bridges:  # Mininet's switches have no keys.
        LOG.info("waiting for the bridges at %s", ", ".join(sorted(addresses)))
        return
    for address in addresses:
        if address.startswith("tcp:") and sandbox.warns_of_host():
            LOG.warning("warning: %s", LOCAL_PORT_WARNING)
        LOG.info("waiting for the bridges that have the key 'controller: %s'", address)


def _listen(options: Options) -> list[Listener]:
    tcp_address = read_tcp_address()
    if options.listen and tcp_address not in (None, options.listen):
        raise UserError(
            f"--listen is {options.listen}, but Ryu's options name {tcp_address}", "give only one address"
        )
    if chosen := options.listen or tcp_address:
        return [Listener(chosen, options)]
    return [Listener(default_address(), options), *applied_bridges.listen_for_daemon(options)]
