"""Prevent a compiler error in one topology from affecting the other topologies.

The faulty topology is left out of the compilation. Its resources stay unchanged on the host (see
`faulty_topologies.py`).
"""

import logging
import time
from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import partial
from typing import Final, NamedTuple

from vswitchctl.compiler.compile import Compiler
from vswitchctl.errors import VswitchctlError
from vswitchctl.model.state.intent import Intent, Stored
from vswitchctl.model.state.resources import (
    DesiredState,
    Facts,
    ObservedNetlink,
    ObservedOvs,
    Owner,
    TunnelEnds,
    carries_tunnels,
    whole_topology,
)
from vswitchctl.reconcile.faulty_topologies import held_ends, with_cookies, with_held
from vswitchctl.runtime.differences import only_keys, without_keys
from vswitchctl.runtime.logs import about

LOG = logging.getLogger(__name__)

RETRY_FACTOR: Final = 10
"""A failed compilation is retried after a delay of this factor times its duration.

The delay keeps a large broken topology from slowing down the others. An edited topology is retried
immediately.
"""


class _Fault(NamedTuple):
    """A failed attempt to compile a topology. `retry_at` is a monotonic time."""

    stored: Stored
    reason: str
    retry_at: float


class _Compiled(NamedTuple):
    """The desired state of the healthy topologies, and whether it includes the tunnel underlay."""

    desired: DesiredState
    with_underlay: bool


class ContainedCompiler:
    """A topology compiler that reports errors in `DesiredState.faults` instead of raising them.

    The caller must hold the reconcile loop's lock.
    """

    def __init__(self, compiler: Compiler, on_topology: Callable[[str], None]) -> None:
        """Wrap `compiler`. `on_topology` is called with each topology's name before it is compiled."""
        self._compiler = compiler
        self._on_topology = on_topology
        self._current_topology = ""
        """The topology that is being compiled, or "" for the underlay."""
        self._current_began = 0.0
        self._faults: dict[str, _Fault] = {}
        self._last = DesiredState()
        self._cookies: dict[str, Mapping[int, Owner]] = {}

    def remember(self, desired: DesiredState) -> None:
        """Record the desired state of a finished reconcile pass, and forget the resolved errors."""
        for name in self._last.faults.keys() - desired.faults.keys():
            LOG.info("topology '%s' can be compiled again", name, extra=about(whole_topology(name)))
        self._last = desired
        self._faults = only_keys(self._faults, desired.faults)
        self._cookies = only_keys(self._cookies, desired.faults)

    def compile(
        self, intent: Intent, facts: Facts, netlink: ObservedNetlink, ovs: ObservedOvs, keep: str
    ) -> DesiredState:
        """Compile the desired state of the host. A topology that fails to compile keeps its resources.

        The argument `keep` protects a recently previewed topology from cache eviction.
        """
        # Skip the topologies that have failed recently, unless they were edited since.
        faults = {
            name: fault
            for name, fault in self._faults.items()
            if intent.get(name) is fault.stored and time.monotonic() < fault.retry_at
        }
        desired, with_underlay = self._compile_healthy(intent, facts, netlink, ovs, keep=keep, faults=faults)
        if not faults:
            return desired
        reasons = {name: fault.reason for name, fault in faults.items()}
        if not with_underlay:
            desired = replace(desired, pending={**desired.pending, **self._waiting(desired, reasons)})

        def is_held(owner: Owner) -> bool:
            """Check whether an owner's resources must stay as they are, because they were not compiled."""
            if carries_tunnels(owner):
                return not with_underlay
            return owner.topology in reasons

        desired = with_held(replace(desired, faults=reasons), self._last, is_held, netlink, ovs)
        for name in faults:
            desired = with_cookies(desired, self._cookies_of(name))
        return desired

    def _compile_healthy(
        self,
        intent: Intent,
        facts: Facts,
        netlink: ObservedNetlink,
        ovs: ObservedOvs,
        *,
        keep: str,
        faults: dict[str, _Fault],
    ) -> _Compiled:
        """Compile repeatedly, and add each topology that fails to `faults`, until the rest succeeds.

        An error without a culprit is retried once. If a topology is blamed again after it was left out, the
        underlay is left out too. Any further error of these two kinds is raised.
        """
        with_underlay = True
        may_retry = True
        while True:
            # Omit the failed topologies, so that the compiler discards any corrupt cached data for them.
            healthy = without_keys(intent, faults)
            ends = [tunnels for name in faults for tunnels in held_ends(name, facts.host, netlink, ovs)]
            keep_cached = "" if keep in faults else keep
            try:
                desired = self._compiler.compile(
                    healthy, facts, ends, keep_cached, self._begin, with_underlay
                )
                return _Compiled(desired, with_underlay)
            except Exception as error:
                # If the error came from the shared underlay, search for the topology that has caused it.
                name = self._current_topology
                began = self._current_began
                culprit = name or self._compiler.find_culprit(facts, partial(self._tunnel_age_key, ovs))
                if culprit is None:
                    if not may_retry:
                        raise
                    LOG.warning("compiling the underlay failed, so the daemon tries again", exc_info=error)
                    may_retry = False
                elif culprit not in faults:
                    faults[culprit] = self._record(intent[culprit], error, began)
                elif with_underlay:
                    # Skipping the faulty topology did not help, so compile again without the underlay.
                    with_underlay = False
                else:
                    raise

    def _begin(self, topology: str) -> None:
        self._current_topology = topology
        self._current_began = time.monotonic()
        self._on_topology(topology)

    def _tunnel_age_key(self, ovs: ObservedOvs, tunnels: TunnelEnds) -> tuple[bool, bool]:
        """Return a sort key that separates existing tunnels from new tunnels.

        If two topologies have conflicting tunnels, the key is used to blame the newer tunnels.
        """
        owners = (port.owner for port in ovs.owned.ports.values() if port.tunnel is not None)
        was_compiled = tunnels in self._last.ends
        has_ports = any(owner.topology == tunnels.owner.topology for owner in owners)
        return was_compiled, has_ports

    def _record(self, stored: Stored, error: Exception, began: float) -> _Fault:
        """Record a failed compilation, and log the error unless the last attempt had the same error."""
        name = stored.topology.name
        now = time.monotonic()
        message = str(error) if isinstance(error, VswitchctlError) else f"{type(error).__name__}: {error}"
        fault = _Fault(stored, f"cannot be compiled: {message}", now + RETRY_FACTOR * (now - began))
        if name not in self._faults or self._faults[name].reason != fault.reason:
            LOG.error(
                "topology '%s' %s", name, fault.reason, exc_info=error, extra=about(whole_topology(name))
            )
        self._faults[name] = fault
        return fault

    def _waiting(self, desired: DesiredState, reasons: Mapping[str, str]) -> dict[Owner, str]:
        """Return a status message for each topology whose change to the tunnel underlay is blocked.

        All topologies share one underlay. It cannot be changed while the tunnels of any topology fail to
        compile.
        """
        reason = (
            f"the change to the underlay has to wait, because topology '{min(reasons)}' cannot be compiled"
        )
        changed = (tunnels for tunnels in desired.ends if tunnels not in self._last.ends)
        return {tunnels.owner: reason for tunnels in changed if tunnels.owner.topology not in reasons}

    def _cookies_of(self, topology: str) -> Mapping[int, Owner]:
        """Return a mapping from each flow cookie of a topology to the node, link or ACL that owns it.

        The cookies come from the last reconcile pass.
        """
        if topology not in self._cookies:
            owners = self._last.cookies.items()
            self._cookies[topology] = {
                cookie: owner for cookie, owner in owners if owner.topology == topology
            }
        return self._cookies[topology]
