"""vswitchctl takes back the static hosts that it writes into libvirt, and harms none of the owner's."""

import re

from tests.support.vms.adoption import GATEWAY, address_of, start_default
from tests.support.vms.hypervisor import Nic
from tests.support.waiting import until
from vswitchctl.runtime.time_scale import scaled

WEB, NEW, WIKI = "52:54:00:aa:00:01", "52:54:00:aa:00:02", "52:54:00:aa:00:50"
DEFAULT = f"""
<network><name>default</name><forward mode='nat'/><bridge name='virbr0'/>
<ip address='{GATEWAY}' prefix='24'><dhcp><range start='192.168.122.100' end='192.168.122.199'/>
<host mac='{WIKI}' name='wiki' ip='192.168.122.50'><lease expiry='2' unit='hours'/></host>
<host name='printer' ip='192.168.122.60'/></dhcp></ip></network>
"""
REPLACE = ("--accept", "static-host-replaced")
OLD_FILE = """
name: default
networks:
  default:
    adopted: {ip: 192.168.122.1, mac: '52:54:00:0a:cd:21'}
    libvirt: default
    subnets: 192.168.122.0/24
    addresses: {web: 192.168.122.20}
    range: [192.168.122.100-192.168.122.199]
    dhcp: {resolvers: [192.168.122.1]}
    portgroups: {default: {port_security: false}}
nodes:
  ovs-default: {kind: bridge}
  virbr0: {kind: linux-bridge, external: true, network: default, bridge: ovs-default}
"""


def define(host, mac=WEB):
    host.define("web", Nic(mac, "dhcp", "network", "default"))


def adopt(host):
    start_default(host, DEFAULT)
    define(host)
    host.stack.cli("adopt", "default", "--yes", "--output", str(host.directory / "default.yaml"))
    until(lambda: "web" in host.stack.cli("show", "interfaces"), "the VM has joined")


def definitions(host):
    """Return the live and the saved definition, without the number of VMs that use the network."""
    texts = (host.virsh("net-dumpxml", "default", *option) for option in ((), ("--inactive",)))
    return [re.sub(r" connections='\d+'", "", text) for text in texts]


def holders(host, number):
    """Return the MAC address for which the live and the saved definition reserve an address."""
    found = (re.search(rf"mac='([^']+)'[^>]* ip='192.168.122.{number}'", text) for text in definitions(host))
    return [match and match[1] for match in found]


def fix(stack, number, *options, vm="web", code=0):
    address = "auto" if number is None else f"192.168.122.{number}"
    done = stack.call("vm", "address", "default", f"default/{vm}", address, "--yes", *options)
    assert done.returncode == code, done
    return " ".join((done.stdout + done.stderr).split())


def update(host, command, mac, number, *scopes):
    entry = f"<host mac='{mac}' ip='192.168.122.{number}'/>"
    host.virsh("net-update", "default", command, "ip-dhcp-host", entry, *scopes)


def becomes(host, expected):
    until(lambda: definitions(host) == expected, "libvirt's definitions are as before")


def test_our_static_host_goes_with_its_entry_in_every_way(host, stack):
    adopt(host)
    before = definitions(host)
    fix(stack, 20)
    assert holders(host, 20) == [WEB, WEB]
    assert "static host 192.168.122.20 of web" in fix(stack, None)
    assert definitions(host) == before

    fix(stack, 21)
    stack.cli("restart")
    stack.cli("rollback", "default", "--yes")
    becomes(host, before)

    fix(stack, 22, vm="later")
    assert all(holders(host, 22)), "no other VM can lease the address meanwhile"
    fix(stack, 23)
    said = " ".join(stack.cli("destroy", "default", "--yes").split())
    assert "static host 192.168.122.23 of web, whose address may change" in said
    assert definitions(host) == before

    stack.apply(host.directory / "default.yaml")
    fix(stack, 24)
    stack.cli("down", "--purge")
    assert definitions(host) == before
    assert not list(host.machine.path("/var/lib/libvirt").glob("vswitchctl*"))
    stack.cli("up")


def test_a_static_host_of_the_owner_needs_consent_and_returns(host, stack):
    adopt(host)
    before = definitions(host)
    assert "name='wiki'" in fix(stack, 50, code=1)
    assert "name='printer'" in fix(stack, 60, vm="later", code=1)
    assert definitions(host) == before
    fix(stack, 50, *REPLACE)
    assert holders(host, 50) == [WEB, WEB]
    host.virsh("net-destroy", "default")
    host.virsh("net-start", "default")
    stack.cli("rollback", "default", "--yes")
    becomes(host, before)

    update(host, "add", WEB, 30, "--live", "--config")
    before = definitions(host)
    fix(stack, 30)
    assert "ip='192.168.122.30'" in fix(stack, 31, code=1)
    fix(stack, 31, *REPLACE)
    fix(stack, 32)
    assert holders(host, 32) == [WEB, WEB] and holders(host, 30) == holders(host, 31) == [None, None]
    fix(stack, None)
    becomes(host, before)


def test_a_rollback_leaves_a_later_static_host_of_the_owner(host, stack):
    adopt(host)
    fix(stack, 20)
    fix(stack, None)
    update(host, "add", "52:54:00:00:00:99", 20, "--live", "--config")
    before = definitions(host)
    stack.cli("rollback", "default", "--yes")
    until(
        lambda: "does not get its fixed address" in " ".join(stack.call("status").stdout.split()), "a warning"
    )
    assert definitions(host) == before


def test_the_live_and_the_saved_definition_may_differ(host, stack):
    adopt(host)
    update(host, "add", WEB, 20, "--config")
    update(host, "add", NEW, 21, "--config")
    before = definitions(host)
    fix(stack, 20)
    assert holders(host, 20) == [WEB, WEB]
    assert NEW in fix(stack, 21, code=1)
    fix(stack, None)
    becomes(host, before)

    fix(stack, 20)
    host.virsh("net-destroy", "default")
    host.virsh("net-start", "default")
    stack.cli("destroy", "default", "--yes")
    assert holders(host, 20) == [WEB, WEB], "since the start, the live entry is the owner's too"


def test_a_later_edit_of_the_owner_stays_and_status_gives_a_remedy(host, stack):
    adopt(host)
    fix(stack, 20)
    stack.kill_daemon()
    update(host, "modify", WEB, 30, "--live", "--config")
    stack.cli("up")
    pattern = r"with: (virsh net-update .*? --live)"
    until(lambda: re.search(pattern, " ".join(stack.call("status").stdout.split())), "status warns")
    assert holders(host, 30) == [WEB, WEB]
    host.run("sh", "-ec", re.search(pattern, " ".join(stack.call("status").stdout.split()))[1])
    until(lambda: holders(host, 20) == [WEB, WEB], "the VM has its static host")


def test_a_file_of_0_13_keeps_its_address_for_a_vm_that_is_created_again(host, stack):
    start_default(host, DEFAULT)
    define(host)
    file = host.directory / "old.yaml"
    file.write_text(OLD_FILE)
    done = stack.call("apply", str(file), "--yes")
    assert done.returncode == 0 and "default.internal" in done.stdout + done.stderr, done
    for mac in (NEW, None):
        guest = host.boot("web")
        until(lambda guest=guest: address_of(guest), "the guest has a lease", scaled(60))
        assert address_of(guest) == "192.168.122.20"
        until(lambda: "192.168.122.20" in stack.cli("show", "leases"), "libvirt's lease is listed")
        guest.close()
        host.virsh("destroy", "web")
        if mac:
            host.virsh("undefine", "web")
            define(host, mac)
