"""Deals the rounds of a soak test, runs them in a lab, and checks the site after each of them."""

import time
from collections.abc import Callable, Sequence
from concurrent.futures import wait
from contextlib import closing
from functools import partial
from pathlib import Path

from tests.support.lab.labs import Lab
from tests.support.soak import (  # noqa: F401  They register steps.
    address_scenarios,
    assertions,
    database_scenarios,
    faults,
    operations,
    power_scenarios,
    site_scenarios,
    vms,
)
from tests.support.soak.checks import check_site
from tests.support.soak.documents import MAIN, OUTSIDE, first_document, render
from tests.support.soak.hosts import Reply
from tests.support.soak.journal import Journal
from tests.support.soak.scenarios import check_restart
from tests.support.soak.site import Site
from tests.support.soak.steps import Kind, Selection, deal, shuffled
from tests.support.soak.writes import Write
from vswitchctl.lab.lab import UNDERLAY
from vswitchctl.runtime.time_scale import scaled

SHORTEST_ROUND, LONGEST_ROUND = 10, 30
"""The number of operations between two checks. A long run checks less often, because checks cost most."""

MAX_UNCHECKED_WRITES = 40
"""A round ends early after so many writes, because the history keeps only 50 generations."""

ROUNDS_WITHOUT_FAULTS = 2
FAULT_DELAYS = 0.0, 0.02, 0.1, 0.4
"""A fault strikes up to one of these numbers of seconds after the start of an operation."""

FAULT_DURATIONS = 0.0, scaled(1.5), scaled(4.0)
"""The operations of a round are spread out, so that some faults outlast the detection and the failover."""

REPLY_PATIENCE, REPLY_PATIENCE_DURING_FAULT = scaled(5.0), 0.7
"""After this many seconds, the next step begins although an operation is still in progress."""


def run_soak(directory: Path, journal: Journal, steps: int, kinds: Selection, datapath: str) -> None:
    """Run at least `steps` steps, and go on until each selected kind has occurred."""
    lab = Lab(directory / f"{MAIN}.yaml")
    # A libvirtd on each host and their VMs would be too slow on the one CPU of User Mode Linux.
    has_libvirt = datapath != "system"
    lab.file.write_text(render(first_document(MAIN, has_libvirt))[0])
    with lab.running(*["--libvirt"] * has_libvirt), closing(Site(lab, journal, has_libvirt)) as site:
        try:
            assert {host["datapath"] for host in lab.api("hv1", "/hosts")} == {datapath}
            _Driver(site, steps, kinds).run()
        except BaseException as error:  # A timeout of pytest is not an Exception.
            error.add_note(journal.failure_note())
            for document in site.documents.values():
                error.add_note(render(document)[0])
            raise


class _Driver:
    def __init__(self, site: Site, steps: int, kinds: Selection) -> None:
        self._site, self._journal, self._steps, self._kinds = site, site.journal, steps, kinds
        self._operations = deal(kinds.operations, site.rng)
        self._round_length = min(max(steps // 12, SHORTEST_ROUND), LONGEST_ROUND)

    def run(self) -> None:
        self._set_up()
        rounds = []
        while self._journal.step < self._steps or self._has_unplayed_kinds():
            rounds = rounds or self._shuffle_rounds()
            rounds.pop()()
            check_site(self._site)
        check_restart(self._site, self._site.hosts["hv1"])
        self._destroy_everything()

    def _set_up(self) -> None:
        script = f"ip address add {OUTSIDE}/24 dev switch0 && ethtool -K switch0 tx off"
        self._site.lab.ok("exec", UNDERLAY, "sh", "-c", script)
        applied_by_lab = Write(MAIN, "file", value=first_document(MAIN, self._site.has_libvirt))
        self._site.histories[MAIN].record(applied_by_lab, lambda: Reply(200, {"generation": 1}))
        check_site(self._site)

    def _has_unplayed_kinds(self) -> bool:
        kinds = *self._kinds.operations, *self._kinds.faults, *self._kinds.scenarios
        return any(kind.name not in self._journal.played for kind in kinds)

    def _shuffle_rounds(self) -> list[Callable[[], None]]:
        """Return rounds that together contain each fault and each scenario."""
        rng = self._site.rng
        cards = shuffled(self._kinds.faults, rng)
        pairs = [cards[first : first + 2] for first in range(0, len(cards), 2)]
        rounds = [partial(self._run_operations, pair) for pair in pairs + [[]] * ROUNDS_WITHOUT_FAULTS]
        rounds += [partial(self._run_scenario, kind) for kind in shuffled(self._kinds.scenarios, rng)]
        return rng.sample(rounds, len(rounds))

    def _run_scenario(self, kind: Kind) -> None:
        self._journal.begin_step("scenarios", kind.name)
        kind.function(self._site)

    def _run_operations(self, fault_kinds: Sequence[Kind]) -> None:
        """Run a round of operations. Each fault strikes during one of them, and lasts until the check."""
        site = self._site
        moments = site.rng.sample(range(self._round_length * 2 // 3), len(fault_kinds))
        strikes = dict(zip(moments, fault_kinds, strict=True))
        pause = site.rng.choice(FAULT_DURATIONS) / self._round_length
        for moment in range(self._round_length):
            requests = []
            if len(site.histories[MAIN].unchecked) < MAX_UNCHECKED_WRITES:
                kind = next(self._operations)
                self._journal.begin_step("operations", kind.name)
                requests = [site.start(request) for request in kind.function(site)]
            if moment in strikes:
                time.sleep(site.rng.choice(FAULT_DELAYS) * site.rng.random())
                self._journal.begin_step("faults", strikes[moment].name)
                strikes[moment].function(site)
            for request in wait(
                requests, REPLY_PATIENCE_DURING_FAULT if site.faults else REPLY_PATIENCE
            ).done:
                request.result()
            time.sleep(pause if site.faults else 0)

    def _destroy_everything(self) -> None:
        site = self._site
        site.witness.check()
        for domain in site.domains():
            site.hosts[domain.host].virsh("destroy", domain.name)
            site.hosts[domain.host].virsh("undefine", domain.name)
        for topology in site.documents:
            site.insist(Write(topology, "destroy"), site.hosts["hv1"])
        check_site(site)
