"""The steps of the site test that form the cluster and replace its first host."""

from tests.support.documents import block
from tests.support.installed.host import Host
from tests.support.installed.silence import accept_the_clock, standing_warnings
from tests.support.installed.site import DATABASE_ADDRESS, Site, connect_from_vm, source_address
from tests.support.installed.sockets import assert_echoes
from tests.support.waiting import until

PKI = "/var/lib/vswitchctl/pki"


def invite_and_join(member: Host, host: Host) -> None:
    token = member.run(f"vswitchctl cluster invite {host.name} --eligible")
    host.run(f"echo {token.strip()} | vswitchctl cluster join -")


def assert_three_members(host: Host) -> None:
    status = host.run("vswitchctl cluster status --wait")
    assert status.split() == block("text", "HOST  ADDRESS    ROLE").split()
    raft = host.run("ovs-appctl -t /run/vswitchctl/intent.ctl cluster/status vswitchctl")
    assert raft.count(" at ssl:") == 3, raft


def form_the_cluster(site: Site) -> None:
    """Follow "Form the cluster" in docs/planning/first-site.md."""
    site.hv1.run(f"vswitchctl cluster init --address {site.addresses[site.hv1]}")
    for host in (site.hv2, site.hv3):
        invite_and_join(site.hv1, host)
    assert_three_members(site.hv1)


def replace_the_first_host(site: Site) -> None:
    """Follow "Replace a host" in docs/how-to/maintain-a-cluster.md. The VM web2 is lost with its host."""
    site.web1.host.run("vswitchctl migrate web1 --to hv2")
    site.web1.attach_console(site.hv2)
    old_cas = {file: site.hv1.run(f"cat {file}") for file in (f"{PKI}/ca.crt", f"{PKI}/database/ca.crt")}
    with connect_from_vm(site.web1, site.database, DATABASE_ADDRESS, 5432) as connection:
        site.hv1.power_off()
        site.hv2.run("vswitchctl cluster remove hv1 --yes")
        assert_echoes(connection, "after the removal")
        site.reinstall_first_host()
        site.hv1.install_package(site.package)
        invite_and_join(site.hv3, site.hv1)
        assert_three_members(site.hv1)
        assert_echoes(connection, "after the replacement")
    for host in site.hypervisors:
        assert not any(ca in host.run(f"cat {file}") for file, ca in old_cas.items())
    until(lambda: "web" in site.hv1.run("virsh net-list --name").split(), "the new host has the network")
    site.web2.host = site.hv1
    site.web2.create("--network network=web")
    site.web2.attach_console(site.hv1)
    site.leases[site.web2] = site.web2.request_lease()
    assert source_address(site.web2, site.database, DATABASE_ADDRESS, 5432) == site.leases[site.web2]
    site.wait_for_problems()
    assert ("clock", "hv1", "accepted") not in standing_warnings(site.hv2), "the new host inherits nothing"
    accept_the_clock(site)
