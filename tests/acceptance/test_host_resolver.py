"""A resolver on the host gives the endpoints outside names, but none that are meant for the host alone."""

from pathlib import Path

import dns.reversename
import pytest

from tests.support.commands import run
from tests.support.installed.borrowed_programs import borrowed_programs
from tests.support.scenarios.changing_resolver import query
from tests.support.scenarios.dhcp import answer, leased
from tests.support.scenarios.rented_server import FAR4, HOST4, PEER, PROVIDER, provider
from tests.support.waiting import until

TOPOLOGY = """
name: t
tenants: [red, blue]
networks:
  vms: {tenant: red, subnets: 10.1.0.0/24, gateway: 10.1.0.1, dhcp: {search: corp.example, resolvers: host}}
  office: {tenant: blue, subnets: 100.100.2.0/24, dhcp: true}
routers: {edge: {tenant: red, networks: vms}}
nodes:
  br0: {kind: bridge}
  vm1: {kind: namespace, tenant: red, bridge: br0, interfaces: {eth0: {network: vms, ip: 10.1.0.11/24}}}
  payroll:
    {kind: namespace, tenant: blue, bridge: br0, interfaces: {eth0: {network: office, ip: 100.100.2.11/24}}}
  host:
    kind: host-port
    tenant: blue
    bridge: br0
    resolve_names: false
    interfaces: {office0: {network: office, ip: 100.100.2.250/24}}
"""
OFFICE, PAYROLL, BMC = "100.100.2.254", "100.100.2.11", "100.100.7.9"
HOSTS = f"127.0.0.1 localhost\n127.0.1.1 hv1.example.org\n{BMC} bmc.mgmt.example # The console.\n"
DNSMASQ = "dnsmasq -k -C /dev/null --pid-file= --no-resolv --bind-interfaces"


def start_outside_servers(programs):
    """Start the provider's resolver, and a second one that stands for the split DNS of a VPN."""
    programs.run(f"touch /run/{PROVIDER}")
    programs.mount("--bind", f"/run/netns/{PROVIDER}", programs.root / "run" / PROVIDER)
    server = f"nsenter --net=/run/{PROVIDER} {DNSMASQ} --no-hosts --local=/#/ --local-ttl=300"
    programs.start(
        f"{server} --listen-address={FAR4} --host-record=www.example.org,{FAR4} "
        f"--host-record=hv1.example.org,{HOST4} --cname=a.example.org,payroll.office.internal "
        "--cname=b.example.org,bmc.mgmt.example"
    )
    programs.start(f"{server} --listen-address={PEER} --host-record=wiki.corp.example,10.20.0.5")


def start_resolved(programs):
    programs.write("/etc/systemd/resolved.conf", f"[Resolve]\nDNS={FAR4}\nLLMNR=no\nMulticastDNS=no\n")
    programs.start_bus()
    programs.start("/lib/systemd/systemd-resolved")
    until(lambda: programs.succeeds(f"resolvectl dns eth0 {PEER}"), "systemd-resolved runs", 15)
    programs.run(f"""
        resolvectl domain eth0 '~corp.example'
        resolvectl dns office0 {OFFICE}; resolvectl domain office0 '~office.internal'
    """)
    return (programs.root / "run/systemd/resolve/resolv.conf").read_text()


def start_dnsmasq(programs):
    programs.start(
        f"{DNSMASQ} --listen-address=127.0.0.53 --server={FAR4} --server=/corp.example/{PEER} "
        f"--server=/office.internal/{OFFICE} --rev-server=100.100.2.0/24,{OFFICE}"
    )
    return f"nameserver {FAR4}\n"


def resolve(name, kind="A", *, tcp=False):
    reply = query("vm1", "10.1.0.1", name, kind, tcp=tcp)
    return " ".join(records.to_text() for records in reply.answer)


@pytest.mark.parametrize("start", [start_resolved, start_dnsmasq])
def test_endpoints_get_neither_the_hosts_file_nor_the_names_of_other_tenants(stack, tmp_path, start):
    (tmp_path / "t.yaml").write_text(TOPOLOGY)
    with provider(), borrowed_programs(tmp_path) as programs:
        stack.apply(tmp_path / "t.yaml")
        programs.write("/etc/hosts", HOSTS)
        programs.write("/stub.conf", "nameserver 127.0.0.53\n")
        start_outside_servers(programs)
        upstream = start(programs)
        programs.mount("--bind", programs.root / "etc/hosts", "/etc/hosts")
        programs.mount("--bind", programs.root / "stub.conf", "/etc/resolv.conf")
        programs.mount("-t", "tmpfs", "tmpfs", "/run/systemd")
        Path("/run/systemd/resolve").mkdir()
        Path("/run/systemd/resolve/resolv.conf").write_text(upstream)
        until(lambda: FAR4 in resolve("www.example.org"), "the endpoint resolves an outside name")
        for name, address in (("payroll.office.internal", PAYROLL), ("bmc.mgmt.example", BMC)):
            assert address in run("busybox", "nslookup", "-type=a", name, "127.0.0.53")

        for tcp in (False, True):
            assert resolve("payroll.office.internal", tcp=tcp) == ""
            assert resolve("BMC.mgmt.example", tcp=tcp) == ""
            assert PAYROLL not in resolve("a.example.org", tcp=tcp)
            assert BMC not in resolve("b.example.org", tcp=tcp)
            for address in (PAYROLL, BMC):
                assert resolve(dns.reversename.from_address(address), "PTR", tcp=tcp) == ""
            assert resolve("hv1.example.org", tcp=tcp).endswith(HOST4)
            assert resolve("wiki.corp.example", tcp=tcp).endswith("10.20.0.5")
        assert PAYROLL in answer("payroll", "payroll.office.internal", OFFICE)
        assert leased("vm1", tmp_path)["search"] == "vms.internal corp.example"
