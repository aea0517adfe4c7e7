"""Tell a shutdown of the machine from a restart of the daemon, because only a shutdown moves gateways."""

import logging
import signal
import subprocess
import threading
from collections.abc import Callable
from types import FrameType
from typing import Final

from vswitchctl.daemon.service import BOOTED
from vswitchctl.runtime.time_scale import scaled

LOG = logging.getLogger(__name__)

SYSTEMCTL_TIMEOUT: Final = scaled(5.0)


def delay_stop_at_shutdown(hand_over: Callable[[], None]) -> None:
    """Run `hand_over` before the present handler of SIGTERM if the machine is shutting down.

    The API keeps serving meanwhile, because the other hosts fetch the connections through it. Call this
    function from the main thread.

    SIGPWR announces a shutdown on a machine without systemd, such as a host of a lab.
    """
    stop = signal.getsignal(signal.SIGTERM)
    if not callable(stop):
        return

    def hand_over_and_stop(number: int) -> None:
        try:
            if number == signal.SIGPWR or is_system_stopping():
                hand_over()
        finally:
            stop(signal.SIGTERM, None)

    def on_signal(number: int, _frame: FrameType | None) -> None:
        signal.signal(signal.SIGTERM, stop)  # A second signal stops the daemon at once.
        threading.Thread(target=hand_over_and_stop, args=(number,), name="shutdown", daemon=True).start()

    signal.signal(signal.SIGPWR, on_signal)
    if BOOTED.is_dir():
        signal.signal(signal.SIGTERM, on_signal)


def is_system_stopping() -> bool:
    """Ask systemd for its state. See "is-system-running" in systemctl(1)."""
    try:
        result = subprocess.run(
            ["systemctl", "is-system-running"],  # noqa: S607 (found in the PATH of root)
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=SYSTEMCTL_TIMEOUT,
            check=False,
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        LOG.warning(
            "no gateway is handed over, because systemd does not say whether the host stops: %s", error
        )
        return False
    return result.stdout.strip() == "stopping"
