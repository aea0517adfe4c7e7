"""Judge `trace`, `history`, `verify` and the lists of a site by what its guests really have and reach."""

import re
from collections.abc import Iterator
from contextlib import suppress
from typing import Any, NamedTuple

from tests.support.installed.sockets import connect
from tests.support.twins.answers import list_spellings
from tests.support.twins.design import DOMAIN, ECHO, HTTP, NAME, SERVER, SERVER_NAME, Design, Origin
from tests.support.twins.site import Site
from tests.support.vms.adoption import HOST
from vswitchctl.runtime.time_scale import scaled

OUTSIDE = "outside"


class Attempt(NamedTuple):
    """A TCP connection from a guest or from the LAN. `named` is the destination as a user asks for it."""

    source: str
    destination: str
    port: int
    named: str


def list_attempts(design: Design, *, has_rules: bool) -> Iterator[Attempt]:
    for port in (HTTP, ECHO):
        yield Attempt("web", design.db.address, port, "db")
        yield Attempt("db", design.web.address, port, "web")
        yield Attempt("web", SERVER, port, SERVER)
        yield Attempt("db", SERVER_NAME, port, SERVER_NAME)
    yield Attempt("web", f"db.{DOMAIN}", design.denied, f"db.{DOMAIN}")
    yield Attempt(OUTSIDE, design.db.address, HTTP, "db")
    yield Attempt(OUTSIDE, HOST, design.published, "web")
    if has_rules:
        yield Attempt("db", HOST, design.published, HOST)


def _connects(site: Site, attempt: Attempt, *, is_expected: bool) -> bool:
    """Open a real connection. Wait long only if it is expected to work."""
    seconds = round(scaled(20 if is_expected else 1))
    if attempt.source != OUTSIDE:
        code, _ = site.guests[attempt.source].run(
            f"netcat -z -w{seconds} {attempt.destination} {attempt.port}"
        )
        return code == 0
    lan = site.host.machine.path("/run/netns/lan")
    with suppress(OSError), connect(lan, attempt.destination, attempt.port, seconds):
        return True
    return False


def _trace(site: Site, source: str, to: str, port: int) -> dict[str, Any]:
    with site.stack.http() as http:
        return http.post("/trace", json={"source": source, "to": to, "protocol": "tcp", "port": port}).json()


def try_connections(site: Site) -> tuple[dict[Attempt, bool], list[str]]:
    """Return which connections work, and the answers that say otherwise."""
    real = {}
    false_answers = []
    for attempt in list_attempts(site.design, has_rules=site.has_rules):
        view = _trace(site, attempt.source, attempt.named, attempt.port)
        real[attempt] = _connects(site, attempt, is_expected=view.get("delivered", True))
        if view.get("delivered") != real[attempt]:
            false_answers.append(f"trace of {attempt} says: {view.get('sentence') or view['detail']}")
    false_answers += _judge_history(site, real)
    false_answers += _judge_verify(site, real)
    false_answers += _judge_lists(site)
    false_answers += _judge_spellings(site)
    return real, [f"in the {site.origin} site, {text}" for text in false_answers]


def _judge_history(site: Site, real: dict[Attempt, bool]) -> Iterator[str]:
    for attempt, works in real.items():
        if attempt.named not in ("web", "db", SERVER):
            continue  # A file has neither the DNS names nor the address of the host.
        port = HTTP if attempt.destination == HOST else attempt.port
        # To the history, `outside` also means the host, which has an address in an adopted network.
        source = SERVER if attempt.source == OUTSIDE else attempt.source
        query = f"from={source}&to={attempt.named}&protocol=tcp&port={port}"
        now = site.stack.get(f"/topologies/{NAME}/history:traffic?{query}")["periods"][-1]
        if now["verdict"] != ("allowed" if works else "blocked"):
            yield f"history calls {attempt} {now['verdict']}, because {now['reason']}"


def _judge_verify(site: Site, real: dict[Attempt, bool]) -> Iterator[str]:
    view = site.stack.get(f"/topologies/{NAME}:verify")
    ends = {vm.name: vm.end(site.origin) for vm in site.design.vms}
    ways = {(path["endpoint"], path["incoming"]) for path in view["outside"]}
    for attempt, works in real.items():
        if attempt.source == OUTSIDE:
            said = (ends[attempt.named], True) in ways
        elif attempt.named in ends:
            said = _reaches(view, ends[attempt.source], ends[attempt.named], attempt.port)
        elif works and attempt.named in (SERVER, SERVER_NAME):
            said = (ends[attempt.source], False) in ways
        else:
            continue
        if said != works:
            yield f"verify {'omits' if works else 'reports'} {attempt}"


def _reaches(view: Any, source: str, to: str, port: int) -> bool:
    direct = {kind["name"]: index for index, kind in enumerate(view["traffic"]) if not kind["way"]}
    index = next(
        direct[name] for name in (f"tcp {port}", "tcp other", "tcp", "other protocols") if name in direct
    )
    members = [group["members"] for group in view["groups"]]
    cells = (
        cell for cell in view["cells"] if source in members[cell["source"]] and to in members[cell["to"]]
    )
    return any(cell["reaches"][index] for cell in cells)


def _judge_lists(site: Site) -> Iterator[str]:
    """Compare the listed settings with those that the guests have got by DHCP."""
    network = next(row for row in site.stack.get("/networks") if row["name"] == NAME)
    interfaces = {row["mac"]: row for row in site.stack.get("/interfaces")}
    for vm in site.design.vms:
        _, settings = site.guests[vm.name].run("ip route; cat /etc/resolv.conf")
        pairs = {
            "gateway": (network["gateway"], re.findall(r"default via (\S+)", settings)),
            "DNS servers": (interfaces[vm.mac]["dns_servers"], re.findall(r"nameserver (\S+)", settings)),
            "search domains": (interfaces[vm.mac]["dns_search"], re.findall(r"search (\S+)", settings)),
        }
        if site.origin is Origin.CLIENT:
            del pairs["gateway"]  # A tunnel has none.
        for subject, (listed, real) in pairs.items():
            if listed != real:
                yield f"the lists have {listed} as the {subject} of {vm.name}, which has {real}"


def _judge_spellings(site: Site) -> Iterator[str]:
    """Require the same trace for each spelling of its ends."""
    expected = _trace(site, "web", "db", HTTP)["sentence"]
    for source, to in zip(*(list_spellings(site, vm) for vm in site.design.vms), strict=True):
        view = _trace(site, source, to, HTTP)
        if view.get("sentence") != expected:
            yield f"trace {source} {to} says: {view.get('sentence') or view['detail']}"
