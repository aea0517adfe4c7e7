"""The scenarios that rename a host and restore a backup."""

import json

from tests.support.soak.checks import FOLLOW_UP_TIMEOUT, await_convergence, check_site
from tests.support.soak.documents import HOSTS, MAIN, MEMBERS, VMS, namespace
from tests.support.soak.endpoints import read_endpoints
from tests.support.soak.scenarios import check_restart
from tests.support.soak.site import Site
from tests.support.soak.steps import scenario
from tests.support.soak.vms import create
from tests.support.soak.writes import ALLOW_OUT, Write
from tests.support.waiting import until
from vswitchctl.features.libvirt_networks.joined_nic_reports import SETTLED


@scenario()
def rename_host(site):
    """Give a host another host name, which it keeps until its next power cut, and restart its daemon."""
    host, name = site.hosts[site.rng.choice(HOSTS[1:])], f"dhcp-{site.generate.label()}"
    site.journal.note(f"  {host.name} gets the host name {name}")
    site.lab.run(host.name, "sh", "-c", f"hostname {name} && echo 127.0.1.1 {name} >>/etc/hosts")
    check_restart(site, host)
    assert [view["name"] for view in site.hosts["hv1"].get("/hosts")] == list(HOSTS)


@scenario()
def restore_backup(site):
    """Make a backup, change the topology and lose some VMs. Then restore, and bring the VMs back anywhere."""
    document, member = site.documents[MAIN], site.hosts[site.rng.choice(MEMBERS)]
    joining = [name for name in VMS if f"d-{name}" not in document["nodes"]]
    for name in sorted(set(joining) - {domain.name for domain in site.domains()}):
        assert create(site, name, site.hosts[site.rng.choice(document["hosts"])]) == ""
    check_site(site)
    backup = str(site.lab.file.with_name(f"{site.generate.label()}.db"))
    site.lab.run(member.name, "vswitchctl", "db", "backup", backup)
    generation = site.histories[MAIN].generation

    rule = {"direction": "in", "action": "deny", "description": site.generate.label()}
    site.insist(Write(MAIN, "acls", "red-acl0", [rule, ALLOW_OUT]), member)
    site.insist(
        Write(MAIN, "nodes", f"{site.generate.label()}-later", namespace("red", "hv1", "pool")), member
    )
    await_convergence(site)
    site.histories[MAIN].check(member)
    candidates = [name for name in joining if name in site.vm_addresses]
    lost = site.rng.sample(candidates, max(len(candidates) - 1, min(len(candidates), 1)))
    _lose_vms(site, lost)

    site.journal.note(f"  {member.name} restores generation {generation}, after the loss of {lost}")
    result = json.loads(site.lab.run(member.name, "vswitchctl", "db", "restore", backup, "--json"))
    site.rewind(MAIN, generation)
    # An entry without a VM is a reservation that an earlier step has left, such as a removed namespace's.
    of_vms = [nic for nic in result["reserved"] if nic["vm"]]
    reserved = {nic["mac"]: nic["addresses"][0].partition("/")[0] for nic in of_vms}
    assert reserved == {VMS[name]: site.vm_addresses[name][0] for name in lost}, result
    await_convergence(site)
    for name in lost:
        assert create(site, name, site.hosts[site.rng.choice(document["hosts"])]) == ""


def _lose_vms(site: Site, names: list[str]) -> None:
    """Delete VMs, but still expect them to have the same addresses at the next check."""
    for domain in site.domains():
        if domain.name in names:
            site.hosts[domain.host].virsh("destroy", domain.name)
            site.hosts[domain.host].virsh("undefine", domain.name)
    until(
        lambda: not any(end.vm in names for end in read_endpoints(site, site.hosts["hv1"])),
        "the lost VMs have left the network",
        SETTLED + FOLLOW_UP_TIMEOUT,
    )
