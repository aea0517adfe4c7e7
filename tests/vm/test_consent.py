"""A running VM keeps its address, its ACL and its switch, unless the user accepts the harm."""

from tests.support.vms.adoption import GATEWAY, reaches, start_default
from tests.support.vms.hypervisor import Nic
from tests.support.waiting import until

MAC = "52:54:00:aa:00:01"
SITE = """\
name: site
networks:
  lan:
    subnets: 10.1.0.0/24
    gateway: 10.1.0.1
    range: 10.1.0.50-10.1.0.59
    dhcp: true
    libvirt: true
    portgroups: {default: {acls: closed}}
routers: {edge: {networks: lan}}
acls: {closed: [{direction: in, action: deny}]}
nodes:
  br0: {kind: bridge}
"""
DECLARED = f"""\
  web: {{kind: vm, domain: web, bridge: br0, interfaces: {{"{MAC}": {{network: lan, ip: ADDRESS/24}}}}}}
"""
DEFAULT = f"""
<network><name>default</name><forward mode='nat'/><bridge name='virbr0'/>
<ip address='{GATEWAY}' prefix='24'><dhcp><range start='192.168.122.2' end='192.168.122.9'/></dhcp></ip>
</network>
"""


def refusal(stack, *arguments):
    done = stack.call(*arguments)
    assert done.returncode == 1, done
    return done.stderr


def test_a_joined_vm_is_not_harmed_by_a_change_that_does_not_name_it(host, stack):
    file = host.directory / "site.yaml"
    file.write_text(SITE)
    stack.apply(file)
    host.define("web", Nic(MAC, "dhcp", "network", "lan"))
    web = host.boot("web")
    reaches(web, "10.1.0.1")
    address = stack.json("vm", "list")[0]["nics"][0]["addresses"][0].partition("/")[0]

    take = "vm", "address", "site", "lan/later", address, "--yes"
    assert "add --accept vm-renumbered" in refusal(stack, *take)
    declared = DECLARED.replace("ADDRESS", address)
    for text, code in (
        (SITE.replace("dhcp: true", f"dhcp: true\n    addresses: {{later: {address}}}"), "vm-renumbered"),
        (SITE.replace("    libvirt: true", "    libvirt: other"), "vm-disconnected"),
        (SITE + declared, "acls-dropped"),
    ):
        file.write_text(text)
        said = refusal(stack, "apply", str(file), "--yes")
        assert f"add --accept {code}," in said
    assert "write 'acls: [closed]' on the interface" in said
    file.write_text(SITE + declared.replace("/24", "/24, acls: [closed]"))
    stack.apply(file)
    reaches(web, "10.1.0.1")
    assert "vSwitch: web;" in refusal(stack, "down")

    file.write_text(SITE.replace("{acls: closed}", "{}"))
    assert "add --accept vm-rejoins" in refusal(stack, "apply", str(file), "--yes")
    file.write_text(SITE)
    stack.apply(file)
    host.virsh("destroy", "web")
    until(lambda: stack.call(*take).returncode == 0, "a stopped VM may lose its address")


def test_down_does_not_cut_an_adopted_vm_even_without_the_daemon(host, stack):
    start_default(host, DEFAULT)
    host.define("web", Nic(MAC, "dhcp", "network", "default"))
    web = host.boot("web")
    reaches(web, GATEWAY)
    stack.cli("adopt", "default", "--yes", "--output", str(host.directory / "adopted.yaml"))
    stack.cli("acl", "add", "vms", "--to", "any", "--tcp", "25", "--action", "deny", "--yes")
    assert "add --accept vm-disconnected" in refusal(stack, "down")
    stack.cli("restart")
    reaches(web, GATEWAY)
    stack.kill_daemon()
    assert "vSwitch: web;" in refusal(stack, "down")
    assert "Stopped the private Open vSwitch" in stack.cli("down", "--accept", "vm-disconnected")
    stack.cli("up")
    reaches(web, GATEWAY)
    host.virsh("destroy", "web")
    stack.cli("down")
    stack.cli("up")
