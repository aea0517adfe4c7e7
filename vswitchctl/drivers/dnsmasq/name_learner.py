"""Learn the addresses of one network's DNS names from the replies that the relay passes on."""

import asyncio
import time
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

from vswitchctl.drivers.dnsmasq.dns_answers import read_answers
from vswitchctl.drivers.dnsmasq.instance import Instance
from vswitchctl.drivers.dnsmasq.lookups import UNLISTED, Journal, Key, Lookups
from vswitchctl.errors import VswitchctlError
from vswitchctl.model.state.dns_rules import GRACE_PERIOD, MAX_TTL, ClosedAddresses, Lookup, NameRules
from vswitchctl.runtime.time_scale import scaled
lazy from vswitchctl.drivers.dnsmasq.name_flows import Expiries, NameFlows

FindFlows = Callable[[str, str, int], "NameFlows"]
"""Returns the flows for a bridge, a network and the network's tag."""

FLOW_TIMEOUT: Final = scaled(1.0)
"""A reply waits at most this many seconds for its flows, so that names resolve even if the switch hangs."""

REVALIDATION_DELAY: Final = scaled(0.02)
"""The seconds that the switch gets to delete a cached drop of an address whose flow is new.

Its revalidators do that after the barrier reply, and pause 5 ms between rounds (udpif_revalidator in
ofproto/ofproto-dpif-upcall.c). If they take longer, the client has to repeat its first packet.
"""

CHECK_INTERVAL: Final = 10.0
"""The seconds between two checks that the bridges still have the flows."""


class NameLearner:
    """Holds the answers of one network, and keeps their flows on the bridges. It runs in the event loop."""

    def __init__(self, directory: Path, network: str, find_flows: FindFlows, rules: NameRules) -> None:
        self._directory = directory
        self._network = network
        self._find_flows = find_flows
        self._journal = Journal(directory, network, rules.tenant)
        self._bridges: dict[str, Instance] = {}
        self._former_bridges: set[str] = set()
        self._changed: set[Key] = set()
        self._must_restore = True
        self._wake = asyncio.Event()
        self._installed = asyncio.Event()
        self._installing = asyncio.Event()
        self._installing.set()
        self._journal_problem = ""
        self._journal_lines = 0
        self._set_rules(rules, self._journal.read())
        self._task = asyncio.ensure_future(self._keep_flows())

    @property
    def bridges(self) -> set[str]:
        """Return the bridges with which the learner needs an OpenFlow session."""
        return self._bridges.keys() | self._former_bridges

    @property
    def is_finished(self) -> bool:
        """Check whether the learner has no rules any more, and has deleted its flows."""
        return self._task.done()

    def follow(self, rules: NameRules | None, bridges: Mapping[str, Instance]) -> None:
        """Adopt the present rules and bridges of the network, and the answers of VMs that migrate here."""
        self.is_wanted = rules is not None
        bridges = dict(bridges) if rules is not None and rules.patterns else {}
        if bridges != self._bridges or rules != self.rules:
            for bridge in self._bridges.keys() - bridges.keys():
                self._bridges[bridge].report_name_problem("")
            self._former_bridges = self.bridges - bridges.keys()
            self._bridges = bridges
            self.restore_flows()
        if rules is not None and rules.tenant != self.rules.tenant:
            self._journal.replace(())
            self._journal = Journal(self._directory, self._network, rules.tenant)
            self._set_rules(rules, ())
        elif rules is not None and rules != self.rules:
            self._set_rules(rules, [lookup for _, lookup in self._lookups.items()])
        self._add(self._journal.take_handed_in())

    def restore_flows(self) -> None:
        self._must_restore = True
        self._wake.set()

    def refuses(self, name: str) -> bool:
        """Check whether the relay must refuse a query for this name."""
        if not self.rules.only_listed or self._lookups.patterns_of(name):
            return False
        return not any(map(self._lookups.patterns_of, self._lookups.aliased_by(name)))

    def find_names(self, name: str) -> set[str]:
        """Return the names that a reply for this name teaches about."""
        is_recorded = name and (self.rules.is_audited or self._lookups.patterns_of(name))
        return self._lookups.aliased_by(name) | ({name} if is_recorded else set())

    async def learn(self, name: str, reply: bytes, names: Iterable[str]) -> None:
        """Store the answers for `name` under each of `names`, and wait until the switch allows them."""
        start = time.monotonic() + GRACE_PERIOD
        answers = list(read_answers(name, reply))
        self._add(Lookup(one, value, start + min(ttl, MAX_TTL)) for one in names for value, ttl in answers)
        # An earlier reply may have had the same addresses, and may still be waiting for their flows.
        installed = self._installed if self._changed else self._installing
        if not installed.is_set():
            with suppress(TimeoutError):
                await asyncio.wait_for(installed.wait(), FLOW_TIMEOUT)
                await asyncio.sleep(REVALIDATION_DELAY)

    def _set_rules(self, rules: NameRules, lookups: Iterable[Lookup]) -> None:
        self.rules = rules
        self.is_wanted = True
        self._closed = ClosedAddresses(rules.closed)
        self._lookups = Lookups(rules, lookups)
        self._save(None)

    def _add(self, lookups: Iterable[Lookup]) -> None:
        added = []
        for lookup in lookups:
            changed = self._lookups.add(lookup)
            if changed:
                added.append(lookup)
                self._changed.update(key for key in changed if self._needs_flow(key))
        if added:
            is_bloated = self._journal_lines > 2 * len(self._lookups) + 1000
            self._save(None if is_bloated or self._journal_problem else added)
        if self._changed:
            self._wake.set()

    def _save(self, added: list[Lookup] | None) -> None:
        """Append answers to the journal, or write it anew."""
        try:
            if added is None:
                lookups = dict.fromkeys(lookup for _, lookup in self._lookups.items())
                self._journal.replace(lookups)
                self._journal_lines = len(lookups)
            else:
                self._journal.append(added)
                self._journal_lines += len(added)
            self._journal_problem = ""
        except OSError as error:
            self._journal_problem = f"cannot save them: {error.strerror}"

    def _needs_flow(self, key: Key) -> bool:
        pattern, value = key
        return pattern != UNLISTED and not value.endswith(".") and value not in self._closed

    async def _keep_flows(self) -> None:
        next_check = 0.0
        while self.is_wanted or self._former_bridges:
            with suppress(TimeoutError):
                await asyncio.wait_for(self._wake.wait(), max(0.0, next_check - time.monotonic()))
            self._wake.clear()
            self._installing = self._installed
            self._installed = asyncio.Event()
            changed = self._changed
            self._changed = set()
            if changed:
                found = {key: self._lookups.get(key) for key in changed}
                expiries = {key: lookup.expires if lookup else 0.0 for key, lookup in found.items()}
                await self._send(expiries, restores=False)
            self._installing.set()
            if self._must_restore or time.monotonic() >= next_check:
                self._must_restore = False
                next_check = time.monotonic() + CHECK_INTERVAL
                await self._restore()

    async def _restore(self) -> None:
        for bridge in tuple(self._former_bridges):
            with suppress(VswitchctlError):  # The bridge may be gone, and the flows expire anyway.
                await asyncio.to_thread(self._flows(bridge).restore, {})
            self._former_bridges.discard(bridge)
        expiries = {(pattern, lookup.value): lookup.expires for pattern, lookup in self._lookups.items()}
        needed = {key: expires for key, expires in expiries.items() if self._needs_flow(key)}
        await self._send(needed, restores=True)

    async def _send(self, expiries: Expiries, *, restores: bool) -> None:
        for bridge, instance in tuple(self._bridges.items()):
            flows = self._flows(bridge)
            try:
                await asyncio.to_thread(flows.restore if restores else flows.change, expiries)
            except VswitchctlError as error:
                instance.report_name_problem(error.message)
            else:
                if restores:
                    instance.report_name_problem(self._journal_problem)

    def _flows(self, bridge: str) -> NameFlows:
        return self._find_flows(bridge, self._network, self.rules.tag)
