"""The scenario in which a host gets a new management address."""

from collections.abc import Mapping
from ipaddress import ip_address

from tests.support.lab.addresses import raft_addresses, replace_address, set_address
from tests.support.soak.checks import await_convergence
from tests.support.soak.documents import HOSTS, MAIN, MEMBERS
from tests.support.soak.site import Site
from tests.support.soak.steps import scenario
from tests.support.soak.writes import ALLOW_OUT, Write

ADDRESS_OFFSET = 256
"""The new address is so much higher than the original, and is therefore still in the management network."""


@scenario()
def change_address(site):
    """Move a host, and move it back, because the lab's faults and reboots use the original addresses."""
    name = site.rng.choice(HOSTS)
    original = {host.name: host.management for host in site.lab.view().hosts}
    _move(site, name, original | {name: str(ip_address(original[name]) + ADDRESS_OFFSET)})
    _move(site, name, original)


def _move(site: Site, name: str, addresses: Mapping[str, str]) -> None:
    """Take the old address away first, and check afterwards that a write reaches every host."""
    site.journal.note(f"  {name} gets the address {addresses[name]}")
    replace_address(site.lab, name, addresses[name])
    set_address(site.lab, name, addresses[name])
    site.lab.run(site.rng.choice(HOSTS), "vswitchctl", "cluster", "status", "--wait")
    for member in MEMBERS:
        assert raft_addresses(site.lab, member) == sorted(addresses[other] for other in MEMBERS)
    rule = {"direction": "in", "action": "allow", "description": site.generate.label()}
    site.insist(
        Write(MAIN, "acls", "red-acl0", [rule, ALLOW_OUT], "allow"), site.hosts[site.rng.choice(MEMBERS)]
    )
    await_convergence(site)
