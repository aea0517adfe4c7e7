"""Hosts with the real API and the real planner. The hosts have no devices, so all devices are drift."""

import asyncio
import io
from collections.abc import Collection, Mapping
from concurrent.futures import Future
from contextlib import nullcontext
from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import httpx
from anyio import CapacityLimiter
from fastapi import FastAPI
from starlette.types import Receive, Scope, Send

from tests.support.api.memory_tokens import MemoryTokens
from tests.support.samples.prepared import basis_of
from vswitchctl import __version__
from vswitchctl.api import problems
from vswitchctl.api.app import ROUTES
from vswitchctl.api.middleware.access_control import calls_of
from vswitchctl.changes.plan import Planner
from vswitchctl.cluster.daemons.api_errors import Reply, error_from_response
from vswitchctl.compiler.compile import Compiler
from vswitchctl.diagnostics.inventory.declared import find
from vswitchctl.errors import Unreachable
from vswitchctl.intent.topologies.prepared import Basis
from vswitchctl.model.state.hosts import PeerRequest, StoredHost
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.resources import (
    DesiredState,
    Facts,
    NetlinkState,
    ObservedNetlink,
    ObservedOvs,
    OvsState,
)
from vswitchctl.model.views.tokens import Caller, Role
from vswitchctl.pipeline.app import load_apps
from vswitchctl.pki.tokens import TokenService
from vswitchctl.reconcile.device_diff import WiringPlanner
from vswitchctl.reconcile.diff import diff_flows
from vswitchctl.topology.object_reuse import RepeatedReuse


def _refuse_dry_run(*_: object) -> None:
    raise Unreachable("this host has no switch")


class PlanningHost:
    """One host, which is also its own client for the other hosts in `cluster`."""

    def __init__(self, name: str, stored: Stored, cluster: Mapping[str, PlanningHost]) -> None:
        self.host, self.version, self.database = name, __version__, "shared"
        self.intent = {stored.topology.name: stored}
        self.received: list[PeerRequest] = []
        self.netlink = ObservedNetlink(NetlinkState(), {}, {}, {})
        self.facts = Facts(host=name, system_datapath=True)
        self.loop = self._create_loop()
        self.planner = Planner(lambda _: self.intent, self.loop, load_apps(), self._basis)
        self.inventory = SimpleNamespace(stored=lambda topology: find(self.intent, topology))
        self.store = SimpleNamespace(acceptances=dict)
        # These hosts have neither a history nor a key.
        self.files = SimpleNamespace(
            with_undone=lambda plan, *_, **__: plan, with_key_warning=lambda plan: plan
        )
        self._cluster = cluster
        self._app = FastAPI(routes=list(ROUTES))
        self._app.state.host = self._app.state.peers = self
        self._app.state.tokens = TokenService(MemoryTokens())
        self._calls = calls_of(self._app)
        problems.install(self._app)

    def _basis(self, name: str) -> Basis:
        return basis_of(name, self.intent.get(name), hosts=self.registered(), receiver=self.host)

    def _create_loop(self) -> Any:
        compiler, ovs = Compiler(load_apps()), ObservedOvs(OvsState(), {}, {}, {}, frozenset(), ())
        preview = SimpleNamespace(
            reuse=RepeatedReuse(),
            probed={},
            read_netlink=lambda _: self.netlink,
            facts=lambda *_: self.facts,
            compile=lambda intent, ovs, _, planned: compiler.compile(
                intent, replace(self.facts, ofports=ovs.ofports)
            ),
            diff_devices=lambda desired, *host: WiringPlanner().plan(desired.netlink, desired.ovs, *host),
            diff_flows=lambda bridge, desired, _: diff_flows(desired, {}, None),
        )
        return SimpleNamespace(
            host=self.host,
            preview=preview,
            ovs=SimpleNamespace(read=lambda: ovs, apply=_refuse_dry_run, version="3.1.0"),
            netlink=SimpleNamespace(
                qdiscs=dict, speeds=lambda _: {}, uses=lambda _: {}, ingress_filtered=tuple, has_netem=bool
            ),
            paused=nullcontext,
            read_intent=lambda: self.intent,
            snapshot=lambda: SimpleNamespace(last_pass=SimpleNamespace(desired=DesiredState()), settings={}),
            max_meter_id=lambda *_: 1 << 20,
            **dict.fromkeys(("domains", "remote", "openflow")),
        )

    def registered(self) -> Mapping[str, StoredHost]:
        return {
            name: StoredHost(name, host.version, f"192.0.2.{number}:6644", database=host.database)
            for number, (name, host) in enumerate(self._cluster.items(), 1)
        }

    def ask_all(self, question: PeerRequest, hosts: Collection[str]) -> Mapping[str, Future[Reply]]:
        replies = {name: Future[Reply]() for name in sorted(hosts)}
        for name, reply in replies.items():
            response = self._cluster[name].receive(question, sender=self.host)
            if response.is_success:
                reply.set_result(Reply(io.BytesIO(response.content), None))
            else:
                reply.set_exception(error_from_response(response))
        return replies

    def receive(self, request: PeerRequest, sender: str = "") -> httpx.Response:
        """Handle a POST request from the host `sender`, or by default from an administrator."""
        self.received.append(request)
        caller = Caller("caller", Role.VIEWER if sender else Role.ADMIN, host=sender)

        async def authenticated(scope: Scope, receive: Receive, send: Send) -> None:
            scope["state"] = {"caller": caller, "call": self._calls.find("POST", request.path)}
            await self._app(scope, receive, send)

        async def post() -> httpx.Response:
            self._app.state.waiting = CapacityLimiter(1)
            async with httpx.AsyncClient(transport=httpx.ASGITransport(authenticated)) as client:
                url = f"http://localhost{request.path}"
                return await client.post(
                    url, params=request.query, headers=request.headers, content=request.content
                )

        return asyncio.run(post())


def planning_cluster(stored: Stored) -> dict[str, PlanningHost]:
    """Create the hosts of a stored topology."""
    cluster: dict[str, PlanningHost] = {}
    cluster.update({name: PlanningHost(name, stored, cluster) for name in stored.topology.hosts})
    return cluster
