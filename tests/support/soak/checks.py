"""The checks that end each round."""

import re
from collections.abc import Iterator

from tests.support.lab.stored_reports import stored_reports
from tests.support.soak.documents import HOSTS, MAIN, MEMBERS
from tests.support.soak.endpoints import Endpoint, check_addresses, misplaced, read_endpoints
from tests.support.soak.host_state import check_logs, leftovers
from tests.support.soak.lookups import wrong_lookups
from tests.support.soak.packets import check_packets, namespace_of
from tests.support.soak.site import Site
from tests.support.soak.sockets import tcp_servers
from tests.support.waiting import until_no_problems
from vswitchctl.runtime.time_scale import scaled

FOLLOW_UP_TIMEOUT = scaled(25.0)
"""After the hosts have converged, their VMs, clean-up and health have this many seconds to follow."""

_SETTLED = "in-sync", "pending"
"""A topology stays pending while one of its VMs is not running."""


def check_site(site: Site) -> None:
    """End all faults, and check that the site recovers without further help."""
    site.heal()
    await_convergence(site)
    until_no_problems(lambda: _lost_reports(site), "the database has all reports", FOLLOW_UP_TIMEOUT)
    for history in site.histories.values():
        history.check(site.hosts[site.rng.choice(MEMBERS)])
    endpoints = await_endpoints(site)
    check_addresses(site, endpoints)
    until_no_problems(lambda: leftovers(site), "nothing is left of the removed topologies", FOLLOW_UP_TIMEOUT)
    servers = {end.node: namespace_of(site, end) for end in endpoints if end.ip and not end.vm}
    with tcp_servers(servers | {"outside": site.outside}):
        until_no_problems(lambda: _status_problems(site), "`status` reports no problem", FOLLOW_UP_TIMEOUT)
        if MAIN in site.documents:
            check_packets(site, endpoints)
    until_no_problems(lambda: wrong_lookups(site, endpoints), "the DNS records resolve", FOLLOW_UP_TIMEOUT)
    site.witness.check()
    check_logs(site)
    if MAIN in site.documents:
        site.witness.start()
    site.journal.count("checks", "rounds")
    site.journal.note("  all checks have passed")


def await_convergence(site: Site) -> None:
    until_no_problems(lambda: _unconverged(site), "all hosts have applied the newest generations")


def await_endpoints(site: Site) -> list[Endpoint]:
    """Wait until all namespaces and VMs are in their places, and return their interfaces."""
    endpoints = []

    def find_misplaced():
        endpoints[:] = read_endpoints(site, site.hosts["hv2"])
        return misplaced(site, endpoints)

    until_no_problems(find_misplaced, "the namespaces and the VMs are in their places", FOLLOW_UP_TIMEOUT)
    return endpoints


def _unconverged(site: Site) -> Iterator[str]:
    newest = [site.hosts[name].get("/topologies:history?latest=1") for name in MEMBERS]
    topologies, parts = site.hosts["hv1"].get("/topologies"), site.hosts["hv1"].get("/topologies:parts")
    if None in (*newest, topologies, parts) or any(one != newest[0] for one in newest):
        yield f"the members disagree or do not reply: {newest}"
        return
    generations = {topology["name"]: topology["generation"] for topology in topologies}
    yield from (str(one) for one in topologies if one.get("confirm_by") or one["status"] not in _SETTLED)
    for part in parts:
        entities = [entity for entity in part["entities"] if not _is_settled(entity)]
        if (
            entities
            or part["status"] not in _SETTLED
            or part["generation"] != generations.get(part["topology"])
        ):
            yield str(part | {"entities": entities[:3]})
    for name, history in site.histories.items():
        generation, document = site.newest(name)
        if generation < history.acknowledged or (document and generations.get(name) != generation):
            yield f"generation {max(generation, history.acknowledged)} of {name} is not listed"
        reporting = {part["host"] for part in parts if part["topology"] == name}
        silent = set(document["hosts"] if document else ()) - reporting
        yield from (f"{host} does not report {name}" for host in silent)


def _lost_reports(site: Site) -> Iterator[str]:
    """Compare the stored reports with what the hosts say when they are asked."""
    parts = site.hosts["hv1"].get("/topologies:parts")
    if parts is None:
        yield "hv1 does not reply"
        return
    for name in site.histories:
        true = {one["host"]: (one["generation"], one["status"]) for one in parts if one["topology"] == name}
        stored = stored_reports(site.lab, "hv1", name)
        if stored != true:
            yield f"the reports on {name} are {stored} instead of {true}"


def _is_settled(entity: dict) -> bool:
    is_vm = re.search(r"vm\d", entity["entity"])
    return entity["status"] == "in-sync" or (entity["status"] == "pending" and bool(is_vm))


def _status_problems(site: Site) -> list[str]:
    host = site.hosts[HOSTS[site.journal.step % len(HOSTS)]]
    if (status := host.get("/status")) is None:
        return [f"{host.name} does not reply"]
    for problem in status["problems"]:
        # Several rounds can cut the same link, which then waits for minutes unless its remedy is followed.
        if "is flapping" in problem["reason"]:
            site.journal.note(f"  {problem['reason']}")
            site.lab.run(MEMBERS[0], *problem["remedy"].partition("run: ")[2].split())
    # A VM without an operating system replies to no probe, and a host outside the topology plugs no VM.
    true_reports = [rf"\b{domain.name}\b" for domain in site.domains() if domain.state == "running"]
    true_reports.append("has no bridge in this topology")
    offering = site.documents.get(MAIN, {}).get("hosts", ())
    for name in HOSTS:
        if name not in offering:
            true_reports.append(f"on host {name} is disconnected: .* which no topology offers on this host")
    if site.has_killed_servers:
        true_reports.append("keeps exiting")
    problems = (f"{problem['entity']}: {problem['reason']}" for problem in status["problems"])
    return [problem for problem in problems if not re.search("|".join(true_reports), problem)]
