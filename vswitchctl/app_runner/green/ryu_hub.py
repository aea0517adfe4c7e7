"""Give `os_ken.lib.hub` the green threads of Ryu's module.

os-ken has only native threads, which nothing can kill or interrupt. Its own libraries, such as `stplib`, rely
on both, and apps share their data without locks.
"""

import traceback
from collections.abc import Callable, Iterable
from typing import Any

import gevent
import gevent.lock
from os_ken.lib import hub

from vswitchctl.app_runner.green import eventlet_names, queues, sockets, threads, websockets


def install() -> None:
    """Replace the names. Call this before another module of os-ken is imported, which may copy them."""
    hub.BoundedSemaphore = gevent.lock.BoundedSemaphore
    hub.HubEvent = threads.Event
    hub.Queue = queues.Queue
    hub.Semaphore = gevent.lock.Semaphore
    hub.TaskExit = gevent.GreenletExit
    hub.Timeout = threads.Timeout
    hub.getcurrent = gevent.getcurrent
    hub.joinall = _join_all
    hub.kill = threads.kill
    hub.sleep = gevent.sleep
    hub.spawn = _spawn
    hub.spawn_after = _spawn_after
    # Ryu has these names, and os-ken has dropped them.
    vars(hub).update(
        HUB_TYPE="eventlet",
        LoggingWrapper=_LogFile,
        WSGIServer=_WebServer,
        WebSocketWSGI=websockets.WebSocketWSGI,
        connect=sockets.connect,
        eventlet=eventlet_names.install(),
        patch=eventlet_names.monkey_patch,
    )


def _spawn(*args: Any, **kwargs: Any) -> threads.GreenThread:
    return threads.spawn(_run, *args, **kwargs)


def _spawn_after(seconds: float, *args: Any, **kwargs: Any) -> threads.GreenThread:
    return threads.spawn_after(seconds, _run, *args, **kwargs)


def _run(function: Callable[..., Any], /, *args: Any, raise_error: bool = False, **kwargs: Any) -> Any:
    """Run the function of a thread. Unless `raise_error` is set, even `sys.exit` ends only that thread."""
    try:
        return function(*args, **kwargs)
    except gevent.GreenletExit:
        return None
    except BaseException:
        if raise_error:
            raise
        hub.LOG.error("hub: uncaught exception: %s", traceback.format_exc())
        return None


def _join_all(all_threads: Iterable[threads.GreenThread]) -> None:
    for thread in all_threads:
        thread.get()


class _LogFile:
    def write(self, line: str) -> None:
        hub.LOG.info("%s", line.rstrip("\n"))


class _WebServer(hub.StreamServer):  # type: ignore[misc]
    def serve_forever(self) -> None:
        sockets.serve_wsgi(self.server, self.handle, hub.LOG)
