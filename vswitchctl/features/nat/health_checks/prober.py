"""Send the probes of all targets concurrently from one thread."""

import asyncio
import itertools
import logging
import socket
import threading
from collections.abc import Callable, Iterator, Mapping
from ipaddress import IPv4Address
from typing import Final
from weakref import WeakValueDictionary

from vswitchctl.drivers.netns import run_in_namespace
from vswitchctl.features.nat.health_checks.probe import PROBE_TIMEOUT, probe_target
from vswitchctl.features.nat.health_checks.results import ProbeResult
from vswitchctl.model.state.target_probes import ProbeKey, TargetProbe
from vswitchctl.model.views.health import Health
from vswitchctl.runtime.time_scale import scaled

LOG = logging.getLogger(__name__)

PROBE_INTERVAL: Final = 1.0

START_INTERVAL: Final = PROBE_INTERVAL / 256
"""The seconds between the first probes of two targets. A burst could overflow the buffer of a switch port."""

MAX_DELAY: Final = scaled(0.5)
"""If a probe exceeds its timeout by this many seconds, the daemon was too busy to judge the target."""

_Job = tuple[ProbeKey, str, range]
"""A probe, with its network namespace and its source ports."""


class Prober:
    """A thread that probes each target once in every PROBE_INTERVAL, and passes each result to `report`."""

    def __init__(self, report: Callable[[ProbeKey, ProbeResult], None]) -> None:
        self._report = report
        self._loop = asyncio.new_event_loop()
        self._closed = asyncio.Event()
        self._tasks: dict[_Job, asyncio.Task[None]] = {}
        self._port_cycles = WeakValueDictionary[_Job, Iterator[int]]()
        self._thread = threading.Thread(target=self._run, name="probes of targets", daemon=True)
        self._thread.start()

    def set_probes(self, probes: Mapping[ProbeKey, TargetProbe]) -> None:
        """Start the probes that are new, and stop the probes that are no longer listed."""
        jobs = {(key, probe.namespace, probe.source_ports) for key, probe in probes.items()}
        self._loop.call_soon_threadsafe(self._set_jobs, jobs)

    def close(self) -> None:
        """Stop all probes, and wait until their sockets are closed."""
        self._loop.call_soon_threadsafe(self._closed.set)
        self._thread.join()

    def _run(self) -> None:
        with asyncio.Runner(loop_factory=lambda: self._loop) as runner:
            runner.run(self._closed.wait())

    def _set_jobs(self, jobs: set[_Job]) -> None:
        for job in self._tasks.keys() - jobs:
            self._tasks.pop(job).cancel()
        for position, job in enumerate(jobs - self._tasks.keys()):
            delay = (position * START_INTERVAL) % PROBE_INTERVAL
            self._tasks[job] = self._loop.create_task(self._repeat(job, delay))

    async def _repeat(self, job: _Job, delay: float) -> None:
        key, namespace, source_ports = job
        # Two checks of the same TCP port must not use the same source port at the same time.
        destination = key._replace(check=""), namespace, source_ports
        # The generator wraps the cycle, because the dictionary needs a weak reference to it.
        ports = self._port_cycles.setdefault(destination, (port for port in itertools.cycle(source_ports)))
        while True:
            await asyncio.sleep(delay)
            started_at = self._loop.time()
            result = await _probe(key, namespace, next(ports))
            duration = self._loop.time() - started_at
            if result.health is Health.DOWN and duration > PROBE_TIMEOUT + MAX_DELAY:
                result = ProbeResult(Health.UNKNOWN, "the daemon is too busy to read the replies in time")
            self._report(key, result)
            delay = PROBE_INTERVAL - duration


async def _probe(key: ProbeKey, namespace: str, source_port: int) -> ProbeResult:
    try:
        with run_in_namespace(namespace, socket.socket) as connection:
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            connection.bind(("", source_port))
            failure = await probe_target(connection, str(IPv4Address(key.address)), key.port, key.check)
    except OSError as error:
        return ProbeResult(Health.UNKNOWN, f"namespace {namespace} cannot send the probe ({error.strerror})")
    except Exception as error:  # The last result must not stay in place as if the probes were still running.
        LOG.exception("a defect in vswitchctl stopped a probe", extra={"bridge": key.bridge})
        return ProbeResult(Health.UNKNOWN, f"vswitchctl has a defect ({type(error).__name__})")
    return ProbeResult(Health.DOWN if failure else Health.OK, failure)
