"""Supply the parts of eventlet that apps for Ryu import.

They also hide an installed eventlet, whose own event loop would stop all other threads while it waits.
"""

import sys
from functools import partial
from importlib import import_module
from importlib.machinery import ModuleSpec
from importlib.util import module_from_spec
from types import ModuleType
from typing import Any, NoReturn

import gevent
import gevent.lock
import gevent.queue
from os_ken.lib import hub

from vswitchctl.app_runner.green import queues, real_threads, sockets, threads, websockets

REMEDY = "'app run' has only the common parts of eventlet, so use ryu.lib.hub or gevent instead"


def monkey_patch(*_args: Any, **_modules: bool) -> None:
    """Do nothing, because the process has patched the standard library already."""


_THREADS = {
    "getcurrent": gevent.getcurrent,
    "kill": threads.kill,
    "sleep": gevent.sleep,
    "spawn": threads.spawn,
    "spawn_after": threads.spawn_after,
    "spawn_n": threads.spawn,
}
_SEMAPHORES = {"BoundedSemaphore": gevent.lock.BoundedSemaphore, "Semaphore": gevent.lock.Semaphore}
_MODULES: dict[str, dict[str, Any]] = {
    "eventlet": {
        **_THREADS,
        **_SEMAPHORES,
        "Event": threads.Event,
        "GreenPile": threads.GreenPile,
        "GreenPool": threads.GreenPool,
        "Queue": queues.Queue,
        "Timeout": threads.Timeout,
        "TimeoutError": threads.Timeout,
        "connect": sockets.connect,
        "import_patched": import_module,
        "listen": hub.listen,
        "monkey_patch": monkey_patch,
        "with_timeout": threads.with_timeout,
    },
    "eventlet.event": {"Event": threads.Event},
    "eventlet.green": {},
    "eventlet.greenpool": {"GreenPile": threads.GreenPile, "GreenPool": threads.GreenPool},
    "eventlet.greenthread": {**_THREADS, "GreenThread": threads.GreenThread},
    "eventlet.queue": {
        "Empty": gevent.queue.Empty,
        "Full": gevent.queue.Full,
        "LifoQueue": queues.LifoQueue,
        "LightQueue": queues.Queue,
        "PriorityQueue": queues.PriorityQueue,
        "Queue": queues.Queue,
    },
    "eventlet.semaphore": _SEMAPHORES,
    "eventlet.timeout": {"Timeout": threads.Timeout, "with_timeout": threads.with_timeout},
    "eventlet.tpool": {"execute": real_threads.execute},
    "eventlet.websocket": {"WebSocket": websockets.WebSocket, "WebSocketWSGI": websockets.WebSocketWSGI},
    "eventlet.wsgi": {"server": sockets.serve_wsgi},
}
_PATCHED_MODULES = ("os", "select", "socket", "ssl", "subprocess", "threading", "time")
"""`eventlet.green` has a cooperative copy of each, and in this process the original is cooperative."""


def install() -> ModuleType:
    """Let apps import `eventlet`, and return that package."""
    real_threads.allow_programs()
    for name, contents in _MODULES.items():
        module = module_from_spec(ModuleSpec(name, None, is_package=True))
        vars(module).update(contents, __getattr__=partial(_refuse, name))
        _add(name, module)
    for name in _PATCHED_MODULES:
        _add(f"eventlet.green.{name}", import_module(name))
    return sys.modules["eventlet"]


def _add(name: str, module: ModuleType) -> None:
    sys.modules[name] = module
    package, _dot, last_name = name.rpartition(".")
    if package:
        setattr(sys.modules[package], last_name, module)


def _refuse(module: str, name: str) -> NoReturn:
    raise AttributeError(f"{module}.{name} is missing; {REMEDY}")
