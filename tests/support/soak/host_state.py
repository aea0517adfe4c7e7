"""Reads the flows, devices and files of the hosts with the tools of Linux and Open vSwitch."""

import re
from collections.abc import Iterator

from tests.support.soak.documents import bridge_name
from tests.support.soak.hosts import Host
from tests.support.soak.site import Site

_LIST_BRIDGES = "ovs-vsctl --timeout=30 --db=unix:/run/vswitchctl/ovs/db.sock list-br"
"""The sockets do not tell which bridges exist, because a killed ovs-vswitchd leaves its own behind."""

_DUMP = r"""
for bridge in $($1); do
    socket=/run/vswitchctl/ovs/$bridge.mgmt
    for dump in "--no-stats --no-names dump-flows" dump-groups dump-meters; do
        ovs-ofctl -O OpenFlow14 $dump "unix:$socket" |
            sed -z 's/bands=\n/bands=/g' | sed "s|^|${socket##*/} |"
    done
done
ip -o link; ip -o address
for name in $(ls /run/netns); do
    printf 'link\naddress\nroute\n' | ip -n "$name" -o -batch - | sed "s|^|$name |"
done
grep -rs '' /run/vswitchctl-dhcp --exclude='*pid*' --exclude='*lease*' --exclude=loaded
"""

_VOLATILE_LINE = re.compile(r"xid=|^(?!.*learn\().*_timeout=|scope link|mgmt0")
"""Matches headers of replies, learned flows, link-local addresses and the management interface."""

_TRACEBACK = re.compile(r".*\n?Traceback \(most recent call last\):\n(?:[ \t].*\n)+.*")


def read_state(host: Host) -> set[str]:
    """Return the flows, groups, meters, devices and DHCP files of a host as lines."""
    done = host.lab.on(host.name, "sh", "-c", _DUMP, "sh", _LIST_BRIDGES)
    assert "ovs-" not in done.stderr, f"cannot read the switch of {host.name}: {done.stderr}"
    lines = (line for line in done.stdout.splitlines() if not _VOLATILE_LINE.search(line))
    return {re.sub(r" (tentative|qlen \d+)", "", line) for line in lines}


def state_changes(host: Host, before: set[str]) -> list[str]:
    after = read_state(host)
    return [
        *(f"- {line}" for line in sorted(before - after)),
        *(f"+ {line}" for line in sorted(after - before)),
    ]


def leftovers(site: Site) -> Iterator[str]:
    """Describe the objects of topologies that were destroyed, or that no longer include the host."""
    documents = site.documents
    for host in site.hosts.values():
        absent = [
            name for name in site.histories if host.name not in documents.get(name, {}).get("hosts", ())
        ]
        links = site.lab.run(host.name, "ip", "-o", "link").splitlines() if absent else []
        bridges = site.lab.run(host.name, *_LIST_BRIDGES.split()).split() if absent else []
        for name in absent:
            yield from (f"{host.name} has {link}" for link in links if f"vswitchctl:{name}/" in link)
            bridge = bridge_name(name, host.name)
            yield from (f"{host.name} has {link}" for link in links if f": {bridge}: " in link)
            if bridge in bridges:
                yield f"{host.name} has the bridge of {name}"
        if not documents:
            yield from (f"{host.name} has {link}" for link in links if "vswitchctl:" in link)
            yield from (f"{host.name} has {thing}" for thing in _services(host))
        # A libvirt network stays while a VM refers to it.
        if site.has_libvirt and not documents and not host.domains():
            networks = site.lab.run(host.name, "virsh", "-q", "net-list", "--all", "--name").split()
            yield from (f"{host.name} has the libvirt network {name}" for name in networks)


def _services(host: Host) -> Iterator[str]:
    for directory in ("/run/netns", "/run/vswitchctl-dhcp"):
        yield from (f"{directory}/{path.name}" for path in host.path(directory).glob("*"))
    if host.lab.succeeds(host.name, "pgrep", "-x", "dnsmasq"):
        yield "a dnsmasq process"


def daemon_log(host: Host) -> str:
    return (host.disk / "var/lib/vswitchctl/daemon.log").read_text(errors="replace")


def check_logs(site: Site) -> None:
    for host in site.hosts.values():
        for log in (host.disk / "var/lib/vswitchctl").rglob("*.log"):
            text = log.read_text(errors="replace")
            assert "Traceback" not in text, f"{log.name} of {host.name}: {_TRACEBACK.findall(text)[:1]}"
