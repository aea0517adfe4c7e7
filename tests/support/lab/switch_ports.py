"""Makes a port of a lab's physical switch drop some frames, as a wrong VLAN list or a firewall does."""

LOAD_WORD, LOAD_HALF, LOAD_BYTE, AND, IF_EQUAL, RETURN = 0x20, 0x28, 0x30, 0x54, 0x15, 0x06
"""The opcodes of classic BPF, from linux/bpf_common.h."""

VLAN_TAG = 0xFFFFF000 + 44
"""A load from this offset returns the frame's VLAN tag (SKF_AD_VLAN_TAG in linux/filter.h)."""

DROP, PASS = (RETURN, 0, 0, 2), (RETURN, 0, 0, 0)


def on_switch(lab, *command):
    """Run a command on the machine that has the lab's physical switches."""
    return lab.ok("exec", "underlay", *command)


def drop_vlan(lab, port, vlan):
    _add_filter(
        lab, port, [(LOAD_WORD, 0, 0, VLAN_TAG), (AND, 0, 0, 0xFFF), (IF_EQUAL, 0, 1, vlan), DROP, PASS]
    )


def drop_everything(lab, port):
    _add_filter(lab, port, [DROP])


def drop_ip_protocol(lab, port, protocol):
    is_ipv4 = [(LOAD_HALF, 0, 0, 12), (IF_EQUAL, 0, 3, 0x0800)]
    _add_filter(lab, port, [*is_ipv4, (LOAD_BYTE, 0, 0, 23), (IF_EQUAL, 0, 1, protocol), DROP, PASS])


def pass_everything(lab, port):
    on_switch(lab, "tc", "qdisc", "del", "dev", port, "clsact")


def _add_filter(lab, port, program):
    bytecode = ",".join([str(len(program)), *(" ".join(map(str, line)) for line in program)])
    filters = [
        f"tc filter add dev {port} {hook} bpf da bytecode '{bytecode}'" for hook in ("ingress", "egress")
    ]
    on_switch(lab, "sh", "-ec", "; ".join([f"tc qdisc add dev {port} clsact", *filters]))
