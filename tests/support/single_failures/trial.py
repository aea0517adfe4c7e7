"""Injects the failure of a row, and compares real connections with the manual, `status` and `trace`."""

import re
import time
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, field
from typing import NamedTuple

import pytest

from tests.support.routine.streams import CONNECT_SECONDS, Connection
from tests.support.single_failures.sites import TemplateSite, guest_of
from tests.support.single_failures.table import HANDOVER, NO_LOSS, Promise, Row
from tests.support.single_failures.traffic import OUTSIDE, Traffic, Way, connect_outside
from vswitchctl.features.lan.uplink_timers import HANDOVER_TIME
from vswitchctl.runtime.time_scale import scaled

COLUMNS = "row", "healthy hosts", "limit", "own guest", "repair", "gateway", "status", "trace", "result"

MAX_ATTEMPTS = 3
"""The commands are repeated if the packets have changed their fate, or if probes have only just begun."""


@dataclass
class Outcome:
    """The cells of a row by column, and each contradiction that it has shown."""

    cells: dict[str, str]
    errors: list[str] = field(default_factory=list)

    def list_cells(self) -> list[str]:
        return [self.cells.get(column, "-") for column in COLUMNS]


class Reports(NamedTuple):
    """What `status` and `trace` have said while exactly the ways in `working` carried packets."""

    working: set[Way]
    problems: list[str] | None
    traces: Mapping[Way, tuple[bool | None, str]]


def _format_gap(gaps: list[float]) -> str:
    if not gaps:
        return "-"
    return "cut" if max(gaps) == float("inf") else f"{max(gaps):.2f} s"


class Trial:
    def __init__(self, site: TemplateSite, traffic: Traffic, row: Row, outcome: Outcome) -> None:
        self._site = site
        self._traffic = traffic
        self._row = row
        self._failure = row.failure
        self._host = site.gateway if row.role == "gateway" else site.other
        self._cells = outcome.cells
        self._errors = outcome.errors
        self._healthy = [way for way in traffic.ways if self._host not in way]
        self._promises = {way: promise for way in traffic.ways if (promise := self._find_promise(way))}

    def _find_promise(self, way: Way) -> Promise | None:
        if way not in self._healthy:
            return self._failure.own
        if way.server == OUTSIDE and self._row.role == "gateway":
            # The replies cross the gateway host's own links.
            both = self._failure.on_gateway, self._failure.own or NO_LOSS
            return max(both, key=lambda promise: promise.seconds)
        return NO_LOSS

    def run(self) -> None:
        traffic = self._traffic
        self._prepare()
        with ExitStack() as stack:
            with self._failure.inject(self._site, self._host):
                self._watch_failure()
                clients = [
                    way.client for way in traffic.working() if way.server == OUTSIDE and way in self._promises
                ]
                late = [stack.enter_context(closing(connect_outside(self._site, host))) for host in clients]
                self._judge_gaps(traffic.take_gaps())
            self._watch_repair(late)

    def _prepare(self) -> None:
        traffic = self._traffic
        traffic.open_missing()
        if self._site.order and self._row.role == "gateway":
            traffic.wait_for_copies(self._promises)
        traffic.wait_for(traffic.ways, CONNECT_SECONDS)
        assert traffic.working() == set(traffic.ways), "the site does not work before the failure"
        traffic.take_gaps()

    def _watch_failure(self) -> None:
        time.sleep(scaled(self._failure.seconds))
        longest = max((promise.seconds for promise in self._promises.values()), default=0.0)
        self._traffic.wait_for(self._promises, scaled(longest))
        reports = self._read_reports()
        self._judge_status(reports)
        self._judge_traces(reports)
        answering = self._site.answering_host()
        self._cells["gateway"] = "stays" if answering == self._site.gateway else "moves"
        self._check_connections(
            "during the failure", [way for way in self._promises if way in reports.working]
        )

    def _read_reports(self) -> Reports:
        site = self._site
        if not site.order and self._failure.name == "daemon":
            return Reports(self._traffic.working(), None, {})  # No other daemon could answer.

        def trace(way: Way) -> tuple[bool | None, str]:
            if way.server == OUTSIDE:
                return site.trace(way.client, protocol="udp", port=7000)
            return site.trace(way.client, guest_of(way.server))

        ways = self._traffic.ways
        for _ in range(MAX_ATTEMPTS):
            working = self._traffic.working()
            with ThreadPoolExecutor(3) as threads:
                problems = threads.submit(site.problems)
                traces = dict(zip(ways, threads.map(trace, ways), strict=True))
            is_settled = self._traffic.working() == working
            if is_settled and self._names_failure(problems.result()):
                break
        assert is_settled, "the traffic does not settle during the failure"
        return Reports(working, problems.result(), traces)

    def _names_failure(self, problems: list[str]) -> bool:
        words = self._failure.words
        return not words or any(words in line and self._host in line for line in problems)

    def _judge_status(self, reports: Reports) -> None:
        if reports.problems is None:
            return
        text = "\n".join(reports.problems)
        cut = set(self._traffic.ways) - reports.working
        errors = []
        if cut and not text:
            errors.append(f"all is well, but these are cut: {', '.join(map(str, cut))}")
        if not self._names_failure(reports.problems):
            errors.append(f"nothing says '{self._failure.words}' of {self._host}")
        for hosts in re.findall(r"on hosts? (.*?) have lost the outside", text):
            wrong = [host for host in hosts.split(", ") if Way(host, OUTSIDE) not in cut]
            errors += [f"{host} has not lost the outside" for host in wrong]
        self._errors += [f"status: {error}\n{text}" for error in errors]
        self._cells["status"] = "false" if errors else ("reports it" if text else "all is well")

    def _judge_traces(self, reports: Reports) -> None:
        unknown = 0
        errors = []
        for way, (arrives, sentence) in reports.traces.items():
            if arrives is None and self._failure.hides_host:
                unknown += 1
            elif arrives != (way in reports.working):
                errors.append(
                    f"trace: {way} {'works' if way in reports.working else 'is cut'}, but: {sentence}"
                )
        self._errors += errors
        if reports.traces:
            right = len(reports.traces) - unknown - len(errors)
            counts = {"right": right, "unknown": unknown, "false": len(errors)}
            self._cells["trace"] = ", ".join(f"{count} {word}" for word, count in counts.items() if count)

    def _judge_gaps(self, gaps: Mapping[Way, float]) -> None:
        for way, promise in self._promises.items():
            self._check_gap(way, gaps[way], promise)
        self._cells["healthy hosts"] = _format_gap([gaps[way] for way in self._healthy])
        self._cells["limit"] = _format_gap([scaled(self._promises[way].seconds) for way in self._healthy])
        self._cells["own guest"] = _format_gap([gap for way, gap in gaps.items() if way not in self._healthy])

    def _check_gap(self, way: Way, gap: float, promise: Promise) -> None:
        if gap > scaled(promise.seconds):
            self._errors.append(f"{way} lost {gap:.2f} s, but {promise.page} says: {promise.words}")

    def _check_connections(self, moment: str, ways: list[Way]) -> None:
        for way in ways:
            if not self._traffic.streams[way].connection.works(CONNECT_SECONDS):
                self._errors.append(f"the connection {way} hangs {moment}")

    def _watch_repair(self, late: list[Connection]) -> None:
        traffic = self._traffic
        self._site.wait_until_well()
        if self._cells["gateway"] == "moves":
            time.sleep(HANDOVER_TIME)
        traffic.wait_for(self._promises, CONNECT_SECONDS)
        gaps = traffic.take_gaps()
        for way in self._promises:
            self._check_gap(way, gaps[way], HANDOVER)
        self._cells["repair"] = _format_gap([gaps[way] for way in self._promises])
        self._check_connections("after the repair", list(self._promises))
        if not all(connection.works(CONNECT_SECONDS) for connection in late):
            self._errors.append("a connection from the time of the failure hangs after the repair")
        # Nothing is promised about the other connections, and their guest may be a new one.
        traffic.close(traffic.streams.keys() - self._promises.keys())
        traffic.open_missing()


class Trials:
    """Runs rows in one lab for each kind of site, and keeps their outcomes."""

    def __init__(self, directories: pytest.TempPathFactory) -> None:
        self._directories = directories
        self._stack = ExitStack()
        self._running: tuple[TemplateSite, Traffic] | None = None
        self._started = set[str]()
        self.outcomes: list[Outcome] = []

    def run(self, row: Row) -> Outcome:
        outcome = Outcome({"row": str(row), "result": "error"})
        self.outcomes.append(outcome)
        site, traffic = self._find_site(row.kind)
        try:
            Trial(site, traffic, row, outcome).run()
        except Exception as error:
            error.add_note("\n".join(outcome.errors))
            raise
        finally:
            if outcome.errors or "repair" not in outcome.cells:
                traffic.close(traffic.streams)
        outcome.cells["result"] = "FAILED" if outcome.errors else "ok"
        print(*outcome.list_cells(), sep=" | ")
        return outcome

    def _find_site(self, kind: str) -> tuple[TemplateSite, Traffic]:
        if self._running is None or self._running[0].kind != kind:
            assert kind not in self._started, f"the site '{kind}' has failed to start"
            self._started.add(kind)
            self.close()
            site = self._stack.enter_context(TemplateSite(kind, self._directories.mktemp(kind)).running())
            site.connect_router()
            traffic = Traffic(site)
            self._stack.callback(traffic.close, traffic.streams)
            self._running = site, traffic
        return self._running

    def close(self) -> None:
        self._running = None
        self._stack.close()

    def format_table(self) -> str:
        rows = [COLUMNS, *(outcome.list_cells() for outcome in self.outcomes)]
        widths = [max(map(len, cells)) for cells in zip(*rows, strict=True)]
        return "\n".join("  ".join(map(str.ljust, cells, widths, strict=False)).rstrip() for cells in rows)


@contextmanager
def printed_trials(config: pytest.Config, directories: pytest.TempPathFactory) -> Iterator[Trials]:
    """Print the table at the end of the block, even if pytest captures the output."""
    with closing(Trials(directories)) as trials:
        yield trials
        with config.pluginmanager.getplugin("capturemanager").global_and_fixture_disabled():
            print(f"\n{trials.format_table()}")
