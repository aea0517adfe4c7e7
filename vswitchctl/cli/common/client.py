"""Typed client of the daemon's REST API, with the views and errors of the server.

Views of few commands are imported by the calls that return them: each import slows every start.
"""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any

from pydantic import BaseModel, RootModel

from vswitchctl.cli.common.context import part
from vswitchctl.cli.common.plain_client import YamlFile
from vswitchctl.cli.common.transport import Transport
from vswitchctl.cluster.api_errors import error_of
from vswitchctl.errors import ApplyError, NotFound, RetryableError, UserError
from vswitchctl.model.views.acls import AclLogLine, AclRuleView
from vswitchctl.model.views.api_requests import MAX_WRITE_WAIT
from vswitchctl.model.views.inventory import HostView, TopologyView
from vswitchctl.model.views.operations import OperationState, OperationView
from vswitchctl.model.views.plan import PlanView

if TYPE_CHECKING:
    from vswitchctl.model.document.node_change import NodeDocument
    from vswitchctl.model.state.intent import PolicyChange
    from vswitchctl.model.views.entities import GenerationView
    from vswitchctl.model.views.events import EventView
    from vswitchctl.model.views.health import HealthView
    from vswitchctl.model.views.topology import TopologyDetail, TopologyDocument
    from vswitchctl.model.views.verify import VerifyProgress, VerifyRequest
    from vswitchctl.model.views.vms import (
        EvacuationProgress,
        EvacuationRequest,
        MigrationProgress,
        MigrationRequest,
    )


class Client(Transport):
    """Calls of several steps or several commands; others are made by `one`, `list`, `send` and `stream`."""

    def topologies(self) -> tuple[TopologyView, ...]:
        return self.list("/topologies", TopologyView)

    def topology(self, name: str) -> TopologyDetail:
        from vswitchctl.model.views.topology import TopologyDetail

        with self._naming(name):
            return self.one("GET", f"/topologies/{part(name)}", TopologyDetail)

    def plan(
        self, document: TopologyDocument | YamlFile, *, flows: bool = False, impact: bool = False
    ) -> PlanView:
        return self.one("POST", "/topologies:plan", PlanView, document, flows=flows, impact=impact)

    def plan_destroy(self, name: str) -> PlanView:
        with self._naming(name):
            return self.one("POST", f"/topologies/{part(name)}:plan-destroy", PlanView)

    def apply(
        self,
        document: TopologyDocument | YamlFile,
        *,
        name: str = "",
        expected_generation: int | None = None,
        wait: float | None = None,
        confirm: int | None = None,
    ) -> OperationView:
        """wait: seconds to wait for the end, where no progress is to be shown meanwhile.

        confirm: seconds until the change is rolled back, unless it is confirmed. name: of the topology in a
        file, as its plan has it.
        """
        name = name if isinstance(document, YamlFile) else document.topology.name
        path = f"/topologies/{part(name)}"
        return self._write("PUT", path, document, wait, expected=expected_generation, confirm=confirm)

    def _write(
        self, method: str, path: str, body: BaseModel | YamlFile | None, wait: float | None, **query: Any
    ) -> OperationView:
        """Start an operation, and wait at most `wait` seconds for it to finish.

        The API limits how long a write request may wait. To wait longer, this method follows the events of
        the operation. It raises ApplyError if the operation fails.
        """
        first_wait = None if wait is None else min(wait, MAX_WRITE_WAIT)
        operation = self.one(method, path, OperationView, body, wait=first_wait, **query)
        if wait is not None and wait > MAX_WRITE_WAIT and operation.state is OperationState.RUNNING:
            *_, operation = operation, *self.events(operation.id, wait - MAX_WRITE_WAIT)
            if operation.state is OperationState.FAILED:
                raise ApplyError(
                    (
                        f"the {operation.kind} operation on topology '{operation.topology}' failed: "
                        f"{'; '.join(operation.errors)}"
                    ),
                    f"to see the details, run: vswitchctl show topology {operation.topology}",
                )
        return operation

    def policy(self, topology: str, section: str, name: str) -> Any:
        """One ACL or group, as a topology file has it."""
        with self._naming(topology):
            path = f"/topologies/{part(topology)}/{section}/{part(name)}"
            return self.send("GET", path, None, {}).json()

    def change_policy(
        self,
        topology: str,
        change: PolicyChange,
        *,
        expected_generation: int | None = None,
        wait: float | None = None,
    ) -> OperationView:
        """Put one ACL or group in place, or remove it. wait: as for `apply`."""
        path = f"/topologies/{part(topology)}/{change.section}/{part(change.name)}"
        query: dict[str, Any] = {"expected": expected_generation}
        with self._naming(topology):
            if change.value is None:
                return self._write("DELETE", path, None, wait, **query)
            from vswitchctl.model.document.acl import Rule

            body = (
                change.value
                if isinstance(change.value, BaseModel)
                else RootModel[tuple[Rule, ...]](change.value)
            )
            lines = ",".join(map(str, change.lines)) or None
            return self._write("PUT", path, body, wait, **query, source=change.source, lines=lines)

    def node(self, topology: str, name: str) -> Any:
        """A node and its links, as a topology file has them."""
        with self._naming(topology):
            return self.send("GET", f"/topologies/{part(topology)}/nodes/{part(name)}", None, {}).json()

    def change_node(
        self,
        topology: str,
        name: str,
        document: NodeDocument | None,
        *,
        source: str = "",
        expected_generation: int | None = None,
        wait: float | None = None,
    ) -> OperationView:
        """Put a node with its links in place, or remove it where document is None. wait: as for `apply`."""
        path = f"/topologies/{part(topology)}/nodes/{part(name)}"
        query: dict[str, Any] = {"expected": expected_generation}
        with self._naming(topology):
            if document is None:
                return self._write("DELETE", path, None, wait, **query)
            return self._write("PUT", path, document, wait, **query, source=source or None)

    def plan_node(self, topology: str, name: str, document: NodeDocument | None) -> PlanView:
        """What `change_node` would do."""
        with self._naming(topology):
            kind = "plan" if document is not None else "plan-delete"
            path = f"/topologies/{part(topology)}/nodes/{part(name)}:{kind}"
            return self.one("POST", path, PlanView, document)

    def destroy(self, name: str, *, expected_generation: int | None = None) -> OperationView:
        with self._naming(name):
            path = f"/topologies/{part(name)}"
            return self.one("DELETE", path, OperationView, expected=expected_generation)

    def history(self, name: str) -> tuple[GenerationView, ...]:
        """The generations that are kept, ascending; of a destroyed topology too."""
        from vswitchctl.model.views.entities import GenerationView

        with self._naming(name):
            return self.list(f"/topologies/{part(name)}/history", GenerationView)

    def changes(self, latest: int | None = None) -> tuple[GenerationView, ...]:
        """The latest generations of all topologies, ascending by time; of destroyed ones too."""
        from vswitchctl.model.views.entities import GenerationView

        views = self.list("/topologies:history", GenerationView, latest=latest)
        return tuple(sorted(views, key=lambda view: view.time.timestamp() if view.time else 0.0))

    def generation(self, name: str, number: int) -> TopologyDocument:
        """What was stored in a generation."""
        from vswitchctl.model.views.topology import TopologyDocument

        return self.one("GET", f"/topologies/{part(name)}/history/{number}", TopologyDocument)

    def rollback(
        self, name: str, generation: int, *, expected_generation: int | None = None
    ) -> OperationView:
        path = f"/topologies/{part(name)}:rollback"
        return self.one("POST", path, OperationView, expected=expected_generation, generation=generation)

    def events(self, operation_id: str, seconds: float) -> Iterator[OperationView]:
        """The operation as it changes, to its end or for `seconds`. Raises Unreachable where that breaks."""
        deadline = time.monotonic() + seconds
        path = f"/operations/{part(operation_id)}/events"
        view: OperationView | None = None
        for view in self.stream("GET", path, OperationView, wait=seconds):
            yield view
        running = view is None or view.state is OperationState.RUNNING
        if running and time.monotonic() < deadline:
            raise self.gone()

    def follow(self, query: dict[str, Any]) -> Iterator[EventView]:
        """The event stream: the backlog, and then each event as it happens, without end.

        Resumes after the last event where the connection is lost; after a restart of the daemon, with the new
        one's backlog. Raises Unreachable where it does not answer at first.
        """
        from vswitchctl.cli.reconnect import Reconnect
        from vswitchctl.model.views.events import EventView

        reconnect, last = Reconnect(), dict[str, str]()
        while True:
            try:
                with self.call("GET", "/events", query, last) as answer:
                    if answer.is_error:
                        answer.read()
                        raise error_of(answer)
                    reconnect.reached()
                    for line in answer.iter_lines():
                        if line.startswith("id: "):
                            seen = {"Last-Event-ID": line.removeprefix("id: ")}
                        elif line.startswith("data: "):
                            yield self.parsed(line.removeprefix("data: ").encode(), EventView)
                            last = seen
                raise self.gone()
            except RetryableError as error:
                reconnect.lost(error)

    def hosts(self) -> tuple[HostView, ...]:
        return self.list("/hosts", HostView)

    def faults(self) -> tuple[HealthView, ...]:
        """Return the parts of the network that do not work."""
        from vswitchctl.model.views.health import HealthView

        return self.list("/health", HealthView, faults="true")

    def health_if_known(self) -> tuple[HealthView, ...]:
        """Return the health of all parts, or nothing if the daemon is of an older release.

        The caller shows the health beside another list, which already reports the hosts that do not reply.
        """
        from vswitchctl.model.views.health import HealthView

        missing_hosts = dict(self._missing)
        try:
            return self.list("/health", HealthView)
        except NotFound:
            return ()
        finally:
            self._missing.clear()
            self._missing.update(missing_hosts)

    def verify(self, request: VerifyRequest) -> Iterator[VerifyProgress]:
        """Progress; the last one has the result."""
        from vswitchctl.model.views.verify import VerifyProgress

        path = f"/topologies/{part(request.topology)}:verify"
        asked = {"from": request.source, "to": request.to, "limit": request.limit, "format": "ndjson"}
        with self._naming(request.topology):
            progress = None
            for progress in self.stream("GET", path, VerifyProgress, **asked):
                yield progress
            if progress is None or progress.result is None:
                raise self.gone()

    def acls(self) -> tuple[AclRuleView, ...]:
        return self.list("/acls", AclRuleView)

    def acl_log(self, after: int = 0, wait: float = 0.0) -> tuple[AclLogLine, ...]:
        """Lines above a number; waits for one for `wait` seconds (at most 5) where there is none."""
        return self.list("/acls/log", AclLogLine, after=after, wait=wait)

    def migrate(self, domain: str, request: MigrationRequest) -> Iterator[MigrationProgress]:
        """Progress; the last one is of phase 'done'. Raises UserError where it stays."""
        from vswitchctl.model.views.vms import MigrationProgress

        last = None
        for last in self.stream("POST", f"/vms/{part(domain)}/migration", MigrationProgress, request):
            if last.error:
                raise UserError(last.error)
            yield last
        if last is None or last.phase != "done":
            raise self.gone()

    def evacuate(self, request: EvacuationRequest) -> Iterator[EvacuationProgress]:
        """Progress of each guest; the last one of each is of phase 'done' or 'failed'."""
        from vswitchctl.model.views.vms import EvacuationProgress

        open_ = set[str]()
        for step in self.stream("POST", "/evacuation", EvacuationProgress, request):
            ended = step.phase in ("done", "failed")
            open_ = open_ - {step.guest} if ended else open_ | {step.guest}
            yield step
        if open_:
            raise self.gone()

    @contextmanager
    def _naming(self, name: str) -> Iterator[None]:
        """To an unknown topology name, add the nearest known one."""
        try:
            yield
        except NotFound as error:
            names = [view.name for view in self.list("/topologies", TopologyView, host=".")]
            if name in names:
                raise
            raise NotFound(error.message, _remedy(name, names, "vswitchctl show topologies")) from error


def _remedy(name: str, known: list[str], listing: str) -> str:
    """For an unknown name: the nearest known one, else the few known ones, else where they are listed."""
    from vswitchctl.topology.nearest import one_of

    return one_of(name, known, "choose from") or (
        f"to list the topologies, run: {listing}" if known else "apply a topology first"
    )
