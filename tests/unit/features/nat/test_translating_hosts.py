"""The choice of the host that translates a floating IP, if several hosts share the outside LAN."""

from dataclasses import replace

from tests.support.lab.nat_site import TOPOLOGY
from tests.support.simulation.compiled import allocated
from vswitchctl.compiler.compile import compile_topology, with_placeholder_ofports
from vswitchctl.features.lan.failover_order import mark
from vswitchctl.model.flow import Flow, table_id
from vswitchctl.model.state.resources import Facts
from vswitchctl.pipeline.app import load_apps
from vswitchctl.pipeline.decode import describe
from vswitchctl.pipeline.tables import NAT_OUT
from vswitchctl.topology.load import load_text

POOL = "198.51.100.10"
FLOATING_IP = "198.51.100.11"


def translates(text: str, host: str, address: str) -> bool:
    """Check whether a host translates to the address while it hears the heartbeats of the other host."""
    stored = allocated(load_text(text).require())
    facts = Facts(host=host)
    facts = with_placeholder_ofports(compile_topology(stored, facts, load_apps()), facts)
    others = frozenset(mark("site", f"rack-br-{other}") for other in stored.hosts if other != host)
    facts = replace(facts, heard=dict.fromkeys(facts.ofports, others))
    desired = compile_topology(stored, facts, load_apps())
    flows = [
        Flow(key, value) for key, value in desired.flows[f"br-{host}"].items() if table_id(key) == NAT_OUT.id
    ]
    return any(f"nat(src={address}" in describe(flow).actions_text for flow in flows)


def test_the_target_of_a_forward_has_its_floating_ip_on_the_host_of_the_forward() -> None:
    """Its own host does not know the forwarded connections, and would give their replies the wrong source."""
    assert not translates(TOPOLOGY, "hv1", POOL)
    assert translates(TOPOLOGY, "hv1", FLOATING_IP)

    with_forward = TOPOLOGY.replace("    floating:", "    forwards: [{port: 80, to: public}]\n    floating:")
    assert not translates(with_forward, "hv1", FLOATING_IP)
    assert translates(with_forward, "hv2", FLOATING_IP)
