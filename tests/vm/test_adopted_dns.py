"""A trace resolves a name in an adopted network exactly if its source can."""

from tests.support.vms.adoption import GATEWAY, OUTSIDE, start_default

DEFAULT = f"""
<network><name>default</name><forward mode='nat'/><bridge name='virbr0' stp='off'/>
<dns><host ip='{OUTSIDE}'><hostname>files.example</hostname></host></dns>
<ip address='{GATEWAY}' prefix='24'><dhcp><range start='192.168.122.100' end='192.168.122.109'/></dhcp></ip>
</network>
"""
NODES = f"""\
  free: {{kind: namespace, bridge: ovs-default, routes: [{{to: default, via: {GATEWAY}}}],
    interfaces: {{eth0: {{network: default, ip: 192.168.122.20/24}}}}}}
  strict: {{kind: namespace, bridge: ovs-default, routes: [{{to: default, via: {GATEWAY}}}],
    interfaces: {{eth0: {{network: default, ip: 192.168.122.21/24, acls: pings}}}}}}
"""
PINGS = "  pings: [{direction: out, action: allow, protocol: icmp}]\n"


def test_a_trace_asks_libvirts_dns_unless_a_rule_blocks_the_query(host, stack):
    start_default(host, DEFAULT)
    file = host.directory / "adopted.yaml"
    stack.cli("adopt", "default", "--yes", "--output", str(file))
    text = file.read_text().replace("\nnodes:\n", f"\nnodes:\n{NODES}")
    stack.apply_text(text.replace("\nacls:\n", f"\nacls:\n{PINGS}"))
    lookup = ("busybox", "nslookup", "-type=a", "files.example.", GATEWAY)

    assert OUTSIDE in host.run("ip", "netns", "exec", "free", *lookup)
    assert f"files.example resolves to {OUTSIDE}" in stack.cli("trace", "free", "files.example")

    assert not host.succeeds("ip", "netns", "exec", "strict", *lookup)
    refusal = stack.call("trace", "strict", "files.example")
    assert refusal.returncode == 1
    assert f"allow UDP port 53 to {GATEWAY}" in refusal.stderr
