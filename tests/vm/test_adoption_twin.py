"""An adopted network behaves like an untouched twin on a second host, so libvirt itself is the reference."""

import json
import random
import re
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.lab.releases import installed
from tests.support.releases import BEFORE_SAFER_DEFAULTS
from tests.support.vms.adoption import (
    GATEWAY,
    HOST,
    OUTSIDE,
    address_of,
    connect_to_lan,
    fetch,
    install_hooks,
    run_release,
    start_default,
)
from tests.support.vms.console import Console
from tests.support.vms.hypervisor import Nic, hypervisor
from tests.support.vms.libvirt_networks import start_network
from tests.support.waiting import until
from vswitchctl.runtime.time_scale import scaled

pytestmark = pytest.mark.timeout(scaled(900))

LEASE_SECONDS = 120
"""dnsmasq grants no shorter lease."""

WIKI = "<host mac='52:54:00:aa:00:50' name='wiki' ip='192.168.122.50'/>"
DEFAULT = f"""
<network><name>default</name><forward mode='nat'/><domain name='lab.test' localOnly='yes'/>
<dns forwardPlainNames='no'/>
<ip address='{GATEWAY}' prefix='24'><dhcp><range start='192.168.122.100' end='192.168.122.254'>
<lease expiry='{LEASE_SECONDS}' unit='seconds'/></range>
{WIKI}<host name='printer' ip='192.168.122.60'/>
</dhcp></ip></network>
"""
OTHER = "<network><name>other</name><ip address='192.168.77.1' prefix='24'/></network>"
FORWARD = "  edge:\n    forwards: {port: 8080, to: 'default/web:80'}\n"
RULE = ("acl", "add", "vms", "--from", "any", "--tcp", "7", "--action", "deny", "--yes")
FIXED = "192.168.122.20"


def mac_of(guest):
    return f"52:54:00:aa:00:{['web', 'db', 'new', 'copy'].index(guest) + 1:02}"


class Site:
    """One of the two hosts. `guests` has the consoles by host name, which a renamed VM keeps."""

    def __init__(self, host, *, is_adopted):
        self.host = host
        self.is_adopted = is_adopted
        self.guests = {}
        self.domains = {}
        self.names = ["web", "db", "new", "copy"]
        self.has_firewall = False
        self.undo_steps = []
        install_hooks(host)
        start_default(host, DEFAULT)
        for guest in ("web", "db"):
            self.create(guest)
        self.started = time.monotonic()

    def create(self, guest):
        self.host.define(guest, Nic(mac_of(guest), "dhcp", "network", "default", offload=guest != "db"))
        self.host.virsh("autostart", guest)
        self.domains[guest] = guest
        self.boot(guest)

    def boot(self, guest):
        self.host.virsh("start", self.domains[guest])
        self.attach(guest)

    def attach(self, guest):
        self.guests[guest] = Console.when_there(self.host.console_path(guest))
        self.guests[guest].wait_for_shell()
        self.renew(guest)

    def renew(self, guest):
        """Ask for a lease with the host name, as the DHCP clients of distributions do."""
        client = f"udhcpc -x hostname:{guest} -O search -T 1 -A 1 -b -s /lease"
        self.guests[guest].run(f"killall udhcpc; ip -4 address flush eth0; {client}")

    def stop(self, guest):
        self.guests.pop(guest).close()
        self.host.virsh("destroy", self.domains[guest])

    def fix_address(self, guest, address):
        entry = f"<host mac='{mac_of(guest)}' ip='{address}'/>"
        command = "modify" if mac_of(guest) in self.host.virsh("net-dumpxml", "default") else "add"
        self.update(command, entry)
        self.renew(guest)

    def update(self, command, entry):
        self.host.virsh("net-update", "default", command, "ip-dhcp-host", entry, "--live", "--config")

    def read_definitions(self):
        """Return the live and the saved definition, without what libvirt chooses at random."""
        texts = (self.host.virsh("net-dumpxml", "default", *option) for option in ((), ("--inactive",)))
        return [re.sub(r"<(uuid|mac) ?.*| connections='\d+'", "", text) for text in texts]

    def ask(self, name, guest=None):
        command = f"timeout {scaled(3):.0f} busybox nslookup -type=a {name}. {GATEWAY}"
        said = guest.run(command)[1] if guest else self.host.run("sh", "-c", command, check=False)
        return re.findall(r"Address: ([\d.]+)$", said, re.MULTILINE)

    def observe(self):
        addresses = {name: address_of(guest) for name, guest in self.guests.items()}
        seen = {"addresses": addresses}
        for name in self.names:
            seen["the host resolves", name] = self.ask(name)
        for name, guest in self.guests.items():
            seen["the host fetches", name] = fetch(self.host, addresses[name])
            seen["libvirt lists", name] = addresses[name] in self.host.virsh("domifaddr", self.domains[name])
            seen[name, "resolves"] = [self.ask(other, guest) for other in self.names]
            for target in (GATEWAY, HOST, OUTSIDE, *addresses.values()):
                seen[name, "pings", target] = guest.run(f"ping -c1 -W{scaled(2):.0f} {target}")[0] == 0
        return seen

    def assert_our_settings_hold(self):
        for guest in self.guests.values():
            probe = f"echo | timeout {scaled(0.7)} busybox nc {address_of(guest)} 7"
            assert self.host.succeeds("sh", "-c", probe) != self.is_adopted
        if self.is_adopted:
            until(lambda: fetch(self.host, f"{HOST}:8080") == "web", "the forward follows its VM")
            if not self.has_firewall:
                assert fetch(self.host, f"{HOST}:8080", "lan") == "web"
            listed = {vm["domain"]: vm["nics"][0]["addresses"] for vm in self.host.stack.json("vm", "list")}
            for name, guest in self.guests.items():
                assert listed[self.domains[name]] == [f"{address_of(guest)}/24"]


def create_a_vm(site):
    site.create("new")


def fix_addresses(site):
    """The file takes a free address, and one of the owner's. On the twin, the owner edits libvirt instead."""
    # Release 0.13.0 has copied the owner's static host into the file.
    if site.is_adopted and "wiki" in site.host.stack.cli("export", "default"):
        site.host.stack.cli("vm", "address", "default", "default/wiki", "auto", "--yes")
    for guest, address in (("new", "192.168.122.50"), ("copy", "192.168.122.21")):
        if site.is_adopted:
            accept = ("--accept", "static-host-replaced") if guest == "new" else ()
            site.host.stack.cli("vm", "address", "default", f"default/{guest}", address, "--yes", *accept)
        else:
            ours = f"<host mac='{mac_of(guest)}' ip='{address}'/>"
            site.update("modify" if guest == "new" else "add", ours)
            site.undo_steps.append(("modify", WIKI) if guest == "new" else ("delete", ours))
        if guest in site.guests:
            site.renew(guest)


def clone_and_delete_a_vm(site):
    """A clone is the XML of its original with another name, UUID and MAC address."""
    site.stop("db")
    xml = re.sub("<uuid>.*</uuid>", "", site.host.virsh("dumpxml", site.domains["db"]))
    xml = re.sub("<name>.*</name>", "<name>copy</name>", xml.replace(mac_of("db"), mac_of("copy")))
    file = site.host.directory / "copy.xml"
    file.write_text(xml.replace("name=db", "name=copy").replace("db.tty", "copy.tty"))
    site.host.virsh("define", str(file))
    site.host.virsh("autostart", "copy")
    site.host.virsh("undefine", site.domains.pop("db"))
    site.domains["copy"] = "copy"
    site.boot("copy")


def rename_a_vm(site):
    site.stop("web")
    site.host.virsh("domrename", "web", "www")
    site.domains["web"] = "www"
    site.boot("web")


def update_the_network(site):
    site.fix_address("web", "192.168.122.30")
    site.update("add", "<host mac='52:54:00:aa:00:70' ip='192.168.122.70'/>")
    record = "<host ip='192.0.2.77'><hostname>files</hostname></host>"
    site.host.virsh("net-update", "default", "add", "dns-host", record, "--live", "--config")
    site.names.append("files")


def recreate_the_network(site):
    """Another network takes the bridge in between."""
    host = site.host
    running = list(site.guests)
    for guest in running:
        site.stop(guest)
    xml = re.sub("<(uuid|bridge|mac) ?.*\n", "", host.virsh("net-dumpxml", "--inactive", "default"))
    host.virsh("net-destroy", "default")
    host.virsh("net-undefine", "default")
    start_network(host, "other", OTHER)
    start_network(host, "default", xml)
    host.virsh("net-autostart", "default")
    for guest in running:
        site.boot(guest)


def let_leases_end(site):
    time.sleep(max(0, site.started + LEASE_SECONDS + 5 - time.monotonic()))


def edit_the_hosts_file(site):
    site.host.run(
        "sh", "-ec", "echo 10.20.30.40 nas >>/etc/hosts; kill -HUP $(cat /run/libvirt/network/default.pid)"
    )
    site.names.append("nas")


def load_a_firewall(site):
    site.host.run("iptables", "-P", "FORWARD", "DROP")
    site.has_firewall = True


def restart_libvirtd(site):
    site.host.kill_libvirtd()
    site.host.start_libvirtd()


def stop_the_daemon(site):
    if site.is_adopted:
        site.host.stack.kill_daemon()
    site.renew("web")


def reboot(site):
    host = site.host
    host.machine.cut_power()
    for guest in site.guests:
        host.console_path(guest).unlink(missing_ok=True)
    host.machine.start({})
    host.run("ip", "link", "set", "lo", "up")
    connect_to_lan(host)
    host.start_libvirtd()
    site.has_firewall = False
    for guest in site.guests:
        site.attach(guest)
    if site.is_adopted:  # The VMs have rules, so they wait for the daemon.
        assert not any(map(address_of, site.guests.values()))
        host.stack.cli("up")


STEPS = (
    create_a_vm,
    fix_addresses,
    clone_and_delete_a_vm,
    rename_a_vm,
    update_the_network,
    recreate_the_network,
    edit_the_hosts_file,
    load_a_firewall,
    restart_libvirtd,
    stop_the_daemon,
    reboot,
)


def on_both(sites, work):
    with ThreadPoolExecutor(2) as threads:
        return list(threads.map(work, sites))


def compare(sites):
    """Wait until the twin is in order, and the adopted network is like it."""
    deadline = time.monotonic() + scaled(45)
    while True:
        adopted, twin = on_both(sites, Site.observe)
        is_working = all(value for key, value in twin.items() if "pings" in key or "the host fetches" in key)
        if (is_working and adopted == twin) or time.monotonic() > deadline:
            break
    assert is_working and twin["the host resolves", "web"], twin
    assert adopted == twin


def run_steps(sites, seed):
    stack = sites[0].host.stack
    compare(sites)
    for step in (*random.Random(seed).sample(STEPS, len(STEPS)), let_leases_end):
        print(f"{time.monotonic():.0f}: {step.__name__}")
        on_both(sites, step)
        compare(sites)
        if step is stop_the_daemon:
            stack.cli("up")
        on_both(sites, Site.assert_our_settings_hold)
    if not sites[0].has_firewall:
        until(lambda: "All is well" in stack.call("status").stdout, "status finds no problem")
    said = " ".join(stack.cli("destroy", "default", "--yes").split())
    assert "192.168.122.50 of new" in said and "192.168.122.21 of copy" in said
    for command, entry in sites[1].undo_steps:
        sites[1].update(command, entry)
    adopted, twin = ([sorted(text.splitlines()) for text in site.read_definitions()] for site in sites)
    assert adopted == twin
    for guest in ("new", "copy"):
        on_both(sites, lambda site, guest=guest: site.renew(guest))
    compare(sites)


@pytest.fixture
def sites():
    with hypervisor() as first, hypervisor() as second:
        yield on_both((first, second), lambda host: Site(host, is_adopted=host is first))


def test_an_adopted_network_behaves_like_its_twin(sites):
    host = sites[0].host
    file = host.directory / "default.yaml"
    host.stack.cli("up")
    host.stack.cli("adopt", "default", "--yes", "--output", str(file))
    host.stack.apply_text(file.read_text().replace("  edge:\n", FORWARD))
    host.stack.cli(*RULE)
    run_steps(sites, seed=1)


def test_an_adoption_of_an_earlier_release_behaves_like_its_twin_after_the_upgrade(sites, tmp_path):
    adopted, twin = sites
    host = adopted.host
    release = installed(tmp_path, BEFORE_SAFER_DEFAULTS.commit)
    file = host.directory / "default.yaml"
    run_release(host, release, "up")
    run_release(host, release, "adopt", "default", "--yes", "--output", str(file))
    text = re.sub(r"web: 192[\d.]+", f"web: {FIXED}", file.read_text().replace("  edge:\n", FORWARD))
    file.write_text(f"# The owner's comment\n{text}")
    run_release(host, release, "apply", str(file), "--yes")
    run_release(host, release, *RULE)
    adopted.renew("web")
    twin.fix_address("web", FIXED)
    written = file.read_text()
    assert "mac:" in written and address_of(adopted.guests["web"]) == FIXED

    host.stack.cli("restart")
    until(lambda: "dhcp" not in host.stack.cli("export", "default"), "the adoption is converted", scaled(30))
    exported = host.stack.cli("export", "default")
    assert "The owner's comment" in exported and "8080" in exported and "deny" in exported
    assert f"web: {FIXED}" in exported and not re.search("subnets:|range:|virbr0|mac:", exported), exported
    # The old file means the same as the converted topology, apart from the rule that it lacks.
    changed = json.loads(host.stack.call("plan", str(file), "--json").stdout)["declared"]["changes"]
    assert {change["entity"].partition("/")[0] for change in changed} == {"acls"}, changed
    assert file.read_text() == written
    assert "default.internal" not in host.stack.log(), "libvirt keeps answering under its own domain"
    # Release 0.13.0 has fixed the address of every VM, which the twin has not.
    host.stack.cli("vm", "address", "default", "default/db", "auto", "--yes")
    run_steps(sites, seed=2)
