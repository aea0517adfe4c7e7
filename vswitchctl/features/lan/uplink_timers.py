"""Decide for how long an uplink steps back in the elections of gateways, and when its roles are pinned."""

from collections.abc import Collection
from math import inf
from typing import Final

from vswitchctl.model.state.gateways import Standing, UplinkElection
from vswitchctl.runtime.time_scale import scaled

LISTEN_TIME: Final = scaled(1.0)
"""An uplink listens this long before it takes a gateway. The first heartbeats take up to 700 ms."""

HANDOVER_TIME: Final = scaled(2.0)
"""A host that steps back keeps its gateways this long, until its successor has noticed and taken over."""

PROBATION_TIME: Final = scaled(10.0)
"""A host must be healthy for this long before it takes its gateways back."""

COMPARE_TIME: Final = scaled(4.0)
"""An active host that has lost an inside network gives its peers this long to report the same loss."""

CONFIRM_TIME: Final = scaled(1.5)
"""The loss of the last tunnel counts after this long, when heartbeats show whether its peer has failed."""


class Hold:
    """A timer that stays on while a condition holds, and for some seconds afterwards.

    `until` is the time at which it turns off, and is infinite while the condition holds.
    """

    def __init__(self, seconds: float, *, is_on: bool) -> None:
        self._seconds = seconds
        self.until = inf if is_on else -inf

    def update(self, condition: bool, now: float) -> bool:
        if condition:
            self.until = inf
        elif self.until == inf:
            self.until = now + self._seconds
        return now < self.until

    def prolong(self, now: float, seconds: float) -> None:
        """If the timer is on, keep it on for at least `seconds`."""
        if now < self.until:
            self.until = max(self.until, now + seconds)


class _Probations:
    """The networks that have a fault, or had one less than `PROBATION_TIME` ago."""

    def __init__(self, faulty: Collection[str] = ()) -> None:
        self.holds = {network: Hold(PROBATION_TIME, is_on=True) for network in faulty}

    def update(self, faulty: Collection[str], now: float) -> frozenset[str]:
        for network in faulty:
            self.holds[network] = Hold(PROBATION_TIME, is_on=True)
        self.holds = {name: hold for name, hold in self.holds.items() if hold.update(name in faulty, now)}
        return frozenset(self.holds)


class UplinkTimers:
    """The timers of one uplink. They continue from `state`, which an earlier daemon may have saved."""

    def __init__(self, state: UplinkElection, *, is_new: bool = False) -> None:
        self.is_new = is_new
        """True until `admit` has decided whether a new uplink serves its probation."""
        self._returning = Hold(
            PROBATION_TIME, is_on=state.standing in (Standing.RETURNING, Standing.MAINTENANCE)
        )
        self._unfit = _Probations(state.unfit)
        self._isolated = _Probations()
        self._comparing = Hold(COMPARE_TIME, is_on=True)
        self._confirming = Hold(CONFIRM_TIME, is_on=True)
        self._matching = Hold(COMPARE_TIME, is_on=True)
        self._listening = Hold(LISTEN_TIME, is_on=state.is_pinned)
        self._searching = Hold(PROBATION_TIME, is_on=state.is_pinned)
        self._leaving = Hold(HANDOVER_TIME, is_on=state.is_pinned)

    def admit(self, *, needs_probation: bool) -> None:
        self.is_new = False
        if not needs_probation:
            self._returning = Hold(PROBATION_TIME, is_on=False)

    def is_returning(self, now: float, *, is_away: bool) -> bool:
        """Return whether the uplink is away, or has been back for less than `PROBATION_TIME`."""
        return self._returning.update(is_away, now)

    def is_on_probation(self, now: float) -> bool:
        return now < self._returning.until

    def is_confirmed(self, now: float, *, has_lost_links: bool) -> bool:
        """Return True once failed links have cut the uplink off for `CONFIRM_TIME`.

        No probation ends meanwhile, or the uplink would take back gateways that it cannot serve.
        """
        is_confirmed = not self._confirming.update(not has_lost_links, now)
        if has_lost_links and not is_confirmed:
            for hold in (self._returning, *self._unfit.holds.values()):
                hold.prolong(now, COMPARE_TIME)
        return is_confirmed

    def is_outdone(self, now: float, *, has_better_peer: bool) -> bool:
        """Return True once a peer has been able to serve more than the uplink for `COMPARE_TIME`.

        An uplink on probation has no gateway to keep meanwhile, so its probation begins again at once.
        """
        if has_better_peer:
            self._returning.prolong(now, PROBATION_TIME)
        return not self._matching.update(not has_better_peer, now)

    def is_comparing(self, now: float, *, lacks_network: bool) -> bool:
        """Return False once the uplink has lacked a network for `COMPARE_TIME`."""
        return self._comparing.update(not lacks_network, now)

    def unfit(self, now: float, faulty: Collection[str]) -> frozenset[str]:
        """Return the outside networks that have a fault, or had one recently."""
        return self._unfit.update(faulty, now)

    def regained(self, now: float, isolated: frozenset[str]) -> frozenset[str]:
        """Return the outside networks from which the uplink was cut off until recently."""
        return self._isolated.update(isolated, now) - isolated

    def is_pinned(
        self, now: float, *, cannot_listen: bool, awaits_peers: bool, steps_back: bool, is_active: bool
    ) -> bool:
        """Update the timers, and return whether the uplink must keep its present roles.

        Every uplink is pinned until it has listened to the heartbeats. An active uplink also stays pinned
        during a handover. A standby uplink stays pinned for a limited time while it awaits silent peers.
        """
        if steps_back:
            self._leaving.update(True, now)
        is_listening = self._listening.update(cannot_listen, now)
        is_searching = self._searching.update(cannot_listen, now)
        is_leaving = self._leaving.update(cannot_listen, now)
        if is_active:
            return is_listening or is_leaving
        return is_listening or (is_searching and awaits_peers)

    def deadlines(self) -> list[float]:
        faults = self._returning, self._confirming, self._comparing, self._matching
        pins = self._listening, self._searching, self._leaving
        probations = *self._unfit.holds.values(), *self._isolated.holds.values()
        return [hold.until for hold in (*faults, *pins, *probations)]
