"""plan, verify and trace on a host where the file names a VM as NETWORK/DOMAIN. The VMs do not boot."""

from tests.support.samples.named_vms import NAMED, edited_text
from tests.support.vms.hypervisor import Hypervisor, HypervisorStack, Nic
from tests.support.waiting import until
from vswitchctl.client import Client

WEB1, APP1 = "52:54:00:aa:00:01", "52:54:00:aa:00:02"


def connect_site_router(host: Hypervisor) -> None:
    commands = (
        "ip netns add router",
        "ip link add wan0 type veth peer name eth0 netns router",
        "ip link set wan0 up",
        "ip -n router address add 198.51.100.1/24 dev eth0",
        "ip -n router link set eth0 up",
    )
    host.run("sh", "-ec", "\n".join(commands))


def start_paused(host: Hypervisor, stack: HypervisorStack, name: str, mac: str, portgroup: str = "") -> None:
    host.define(name, Nic(mac, kind="network", source="web", portgroup=portgroup))
    host.virsh("start", "--paused", name)
    until(lambda: stack.port_bridge(host.tap(name, mac)) == "br0" and stack.in_sync("shop"), "it is plugged")


def incoming_paths(stack: HypervisorStack) -> set[tuple[str, str]]:
    verified = stack.json("verify", "shop", "--probe")
    assert verified["proof"]["unproven"] == []
    return {(path["address"], path["endpoint"]) for path in verified["outside"] if path["incoming"]}


def test_the_reports_follow_the_vms_that_join(host: Hypervisor, stack: HypervisorStack) -> None:
    connect_site_router(host)
    assert "note: the name web/web1 matches no VM yet" in stack.apply_text(NAMED)
    file = host.directory / "topology.yaml"
    assert f"note: the name web/web1 matches no VM yet ({file}:21, " in stack.cli("plan", str(file))
    assert "All is well." in stack.cli("status")
    assert incoming_paths(stack) == set()
    assert "'web/web1' does not exist" in stack.call("verify", "shop", "--from", "web/web1").stderr
    stack.cli("trace", "client", "198.51.100.11", "--tcp", "80", code=2)
    stack.cli("trace", "client", "db", "--tcp", "5432", code=2)

    start_paused(host, stack, "web1", WEB1)
    start_paused(host, stack, "app1", APP1, portgroup="app")
    assert "matches no VM" not in stack.cli("plan", str(file))
    assert incoming_paths(stack) == {("198.51.100.10", f"web1:{WEB1}"), ("198.51.100.11", f"web1:{WEB1}")}
    said = stack.cli("trace", "client", "198.51.100.11")
    assert " web1 " in said and f"web1:{WEB1}" not in said
    for line in ("conns web1", "flows --port web1", "status web1", "show web1", "verify shop --from web1"):
        assert f" web1:{WEB1}" not in stack.cli(*line.split()), line
    assert "~ network web: " in stack.cli("vm", "address", "web1", "10.1.0.60", "--dry-run", code=2)
    groups = stack.json("verify", "shop", "--from", "web/web1", "--to", "db", "--probe")["groups"]
    assert {end for group in groups for end in group["members"]} == {f"web1:{WEB1}", "db:eth0"}
    for source, allowed_port, blocked_port in (("web1", "5432", "6379"), ("app1", "6379", "5432")):
        stack.cli("trace", source, "db", "--tcp", allowed_port)
        stack.cli("trace", source, "db", "--tcp", blocked_port, code=2)

    generation = stack.get("/topologies/shop")["view"]["generation"]
    with Client(socket=stack.run_dir / "api.sock") as client:
        graph = client.graph("shop")
        assert {name for name, joined in graph.nodes(data="joined") if joined} == {"web1", "app1"}
        assert client.apply(graph).generation == generation
    exports = [host.directory / name for name in ("shop.graphml", "shop.json", "shop.yaml")]
    for exported in exports[:2]:
        stack.cli("graph", "shop", "--output", str(exported))
    with stack.http() as http:
        exports[2].write_text(http.get("/topologies/shop:text").raise_for_status().text)
        reply = http.put("/topologies/shop", json={"topology": stack.get("/topologies/shop")["document"]})
    assert reply.status_code == 422 and "out of its port group" in reply.text
    for exported in exports:
        assert "0 to add, 0 to change, 0 to remove" in stack.cli("plan", str(exported))

    file.write_text(edited_text(("[web/web1]", "[web/ap1]")))
    plan = stack.cli("plan", str(file), code=2)
    assert "lost   tcp 5432: web1 → db:eth0" in plan
    assert f"web/ap1 matches no VM yet ({file}:9); did you mean 'web/app1'?" in plan
    for name in ("web1", "app1"):
        host.virsh("destroy", name)
