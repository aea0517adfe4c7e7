"""Faults that only show where hosts are compared: two databases (split brain), and clock skew. Pure."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from statistics import median_low
from typing import Final

from vswitchctl.model.document.ovsdb_addresses import hosts_of
from vswitchctl.model.views.doctor import FindingView
from vswitchctl.model.views.inventory import HostView

CLOCK_SECONDS: Final = 5.0
"""Clocks that are synchronised differ by milliseconds; answers take their time on a busy host."""

ID_DIGITS: Final = 4
"""Of a cluster's UUID, as ovsdb-server's log and `vswitchctl db status` have members'."""


def findings(hosts: Iterable[HostView], asked: float, answered: float) -> Iterator[FindingView]:
    """asked, answered: this host's clock before and after the others reported theirs."""
    views = tuple(hosts)
    text = split_text({view.name: (view.database, view.address) for view in views})
    if text:
        yield FindingView(
            area="database", check="cluster", level="error", found=text, remedy=SPLIT_REMEDY,
        )  # fmt: skip
    yield from _clocks(views, asked, answered)


SPLIT_REMEDY: Final = (
    "choose the database cluster that you want to keep, and apply your topology files on a host of that "
    "cluster. Then run this command on each member of the other cluster: vswitchctl db join --replace "
    "ADDRESS MEMBER"
)
"""Applied there first, all is in the database that hosts come to, so no network of theirs is removed."""


def split_text(followed: Mapping[str, tuple[str, str]]) -> str:
    """That hosts follow different databases, and which; '' where they do not. followed: see `followers`."""
    clusters = followers(followed)
    if len(clusters) < 2:
        return ""
    parts = (f"cluster {name[:ID_DIGITS]} ({', '.join(hosts)})" for name, hosts in clusters.items())
    return (
        f"the hosts use {len(clusters)} separate databases, which do not share their changes: "
        f"{', '.join(parts)}"
    )


def problem_texts(hosts: Iterable[HostView], here: str) -> Iterator[str]:
    """Problems that other hosts report of their servers and their members of the database."""
    for host in hosts:
        for problem in host.problems if host.name != here else ():
            yield f"host {host.name}: {problem}; for a remedy, run 'vswitchctl doctor' on that host"


def followers(followed: Mapping[str, tuple[str, str]]) -> dict[str, tuple[str, ...]]:
    """UUID of a cluster -> the hosts that follow it.

    followed: host -> `HostView.database` and `HostView.address`. A host without a member names a server,
    which is on the host with that address. Those of which it is not known are left out.
    """
    clusters = {_ip(address): name for name, address in followed.values() if name and ":" not in name}
    hosts_by_database = defaultdict(list)
    for host, (name, _) in sorted(followed.items()):
        cluster = clusters.get(hosts_of(name)[0], "") if ":" in name else name
        if cluster:
            hosts_by_database[cluster].append(host)
    return {
        cluster: tuple(hosts)
        for cluster, hosts in sorted(hosts_by_database.items(), key=lambda pair: pair[1])
    }


def _ip(address: str) -> str:
    """Of '192.0.2.1:6644' or '[2001:db8::1]:6644'."""
    return address.rpartition(":")[0].strip("[]")


def _clocks(views: Iterable[HostView], asked: float, answered: float) -> Iterator[FindingView]:
    """Clock skew: the difference that the time between question and answer does not explain."""
    offsets = {
        view.name: view.time - min(max(view.time, asked), answered) for view in views if view.time is not None
    }
    if not offsets:
        return
    usual = median_low(offsets.values())
    right = [host for host, offset in offsets.items() if abs(offset - usual) <= CLOCK_SECONDS]
    for host, offset in offsets.items():
        if host not in right:
            off, others = offset - usual, ", ".join(right)
            yield FindingView(
                area="kernel",
                check="clock",
                level="warning",
                found=(
                    f"the clock of host {host} is {abs(off):.0f} seconds ahead of the clock of {others}"
                    if off > 0
                    else f"the clock of host {host} is {abs(off):.0f} seconds behind the clock of {others}"
                ),
                remedy=(
                    f"synchronise the clock of host {host} with chrony or 'timedatectl set-ntp true', "
                    "because certificates and logs depend on the correct time"
                ),
            )
