"""Run libvirt's event loop in one thread, which serves all connections of the process."""

import logging
import threading

import libvirt

LOG = logging.getLogger(__name__)

_lock = threading.Lock()
_thread: threading.Thread | None = None


def ensure_running() -> None:
    """Start libvirt's event loop unless it is already running.

    Call this function before opening the first connection. The loop never stops, because libvirt cannot
    unregister an event loop and an idle loop costs nothing.
    """
    global _thread  # noqa: PLW0603 - libvirt has one event loop for the whole process.
    with _lock:
        if _thread is None:
            libvirt.registerErrorHandler(_log_error, None)
            libvirt.virEventRegisterDefaultImpl()
            _thread = threading.Thread(target=_run, name="libvirt-events", daemon=True)
            _thread.start()


def _log_error(_context: object, error: tuple[object, ...]) -> None:
    """Log an error that libvirt would otherwise print to the terminal.

    libvirt also raises each such error as an exception.
    """
    # The tuple holds the fields of virError, of which the third is the message.
    LOG.debug("libvirt: %s", error[2] if len(error) > 2 else error)


def _run() -> None:
    while True:
        try:
            libvirt.virEventRunDefaultImpl()
        except libvirt.libvirtError as error:
            LOG.warning("error in libvirt's event loop: %s", error)
