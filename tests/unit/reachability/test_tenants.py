"""One assertion isolates all tenants, and names the line of each leak."""

import json
import re

import pytest
import yaml

from tests.support.differential.generator import Generator
from tests.support.samples.hosting import ISOLATED, hosting, server
from vswitchctl.reachability.check import assertion_errors, decide_assertions
from vswitchctl.topology.load import load_text

STRICT = {"never": [{"from": "any", "to": "other_tenants"}]}


def judge(site, expect=ISOLATED):
    """Return the errors of the assertions, and the text of each line that they cite."""
    text = yaml.safe_dump(json.loads(json.dumps(site | {"expect": expect})), default_flow_style=None)
    document = load_text(text, name="site.yaml")
    errors = " ".join(error.message for error in assertion_errors(document.require(), document.sources))
    lines = text.splitlines()
    return errors, [lines[int(number) - 1].strip() for number in re.findall(r"site\.yaml:(\d+)", errors)]


def share_router(site):
    site["routers"]["t7"] |= {"networks": ["t7", "t150"], "connects": "t150"}
    del site["routers"]["t150"]
    return "t7:"


def add_router_between_back_networks(site):
    for number, tenant in enumerate(("t3", "t199"), 1):
        name = f"back{number}"
        site["networks"][name] = {
            "tenant": tenant,
            "subnets": f"172.16.{number}.0/24",
            "gateway": f"172.16.{number}.1",
            "libvirt": True,
        }
    site["routers"]["back"] = {"tenant": "t3", "networks": ["back1", "back2"], "connects": "t199"}
    return "back:"


def filter_shared_router(site, *rules):
    share_router(site)
    site["acls"] = {"guard": [*rules, {"direction": "in", "action": "deny"}]}
    for node in ("w7", "w150"):
        site["nodes"][node]["interfaces"]["eth0"]["acls"] = ["guard"]


def open_one_port(site):
    filter_shared_router(site, {"direction": "in", "action": "allow", "protocol": "tcp", "ports": 22})
    return "- {action: allow"


def put_acl_into_audit_mode(site):
    filter_shared_router(site)
    site["nodes"]["w150"]["interfaces"]["eth0"]["audit"] = True
    return "eth0:"


def let_unfiltered_vms_join(site):
    filter_shared_router(site)
    site["networks"]["t150"]["libvirt"] = True
    return "t150:"


def add_ipv6(site, tenant, prefix):
    site["networks"][tenant]["subnets"].append(f"{prefix}::/64")
    site["networks"][tenant]["gateway"].append(f"{prefix}::1")
    site["nodes"][tenant.replace("t", "w")]["interfaces"]["eth0"]["ip"].append(f"{prefix}::9/64")


def open_only_ipv6(site):
    filter_shared_router(site, {"direction": "in", "action": "allow", "from": "2001:db8:7::/64"})
    add_ipv6(site, "t7", "2001:db8:7")
    add_ipv6(site, "t150", "2001:db8:150")
    return "- {action: allow"


def route_ipv6(site, first, second):
    site["networks"]["wan"]["subnets"].append("2001:db8:f::/64")
    site["networks"]["wan"]["gateway"].append("2001:db8:f::2")
    for tenant, prefix in (("t20", first), ("t21", second)):
        add_ipv6(site, tenant, prefix)
        site["routers"][tenant]["routes"].append({"to": "::/0", "via": "2001:db8:f::1"})


def route_unique_local_prefix(site):
    route_ipv6(site, "2001:db8:20", "fd00:21")
    return "t21:"


def leave_into_network_of_another_tenant(site):
    site["networks"]["office"] = {"tenant": "t5", "subnets": "192.168.5.0/24", "gateway": "192.168.5.2"}
    site["nodes"]["gw"] = server("t5", "office", "192.168.5.1/24")
    routes = [{"to": "default", "via": "192.168.5.1"}]
    site["routers"]["t90"] |= {"outside": "office", "nat": "192.168.5.10", "routes": routes}
    return "t90:"


def route_into_lan(site):
    site["nodes"]["lan"] = {"kind": "uplink", "bridge": "br0", "interface": "lan0", "network": "t60"}
    site["routers"]["t60"]["routes"].append({"to": "192.168.0.0/16", "via": "10.60.0.254"})
    return "eth0:"


def add_tenant_later(site):
    site["tenants"].append("late")
    site["networks"]["late"] = {"tenant": "late", "subnets": "172.16.0.0/24", "gateway": "172.16.0.1"}
    site["nodes"]["newcomer"] = server("late", "late", "172.16.0.9/24")
    site["routers"]["t100"] |= {"networks": ["t100", "late"], "connects": "late"}
    return "t100:"


@pytest.mark.parametrize(
    "plant",
    [
        share_router,
        add_router_between_back_networks,
        open_one_port,
        put_acl_into_audit_mode,
        let_unfiltered_vms_join,
        open_only_ipv6,
        route_unique_local_prefix,
        leave_into_network_of_another_tenant,
        route_into_lan,
        add_tenant_later,
    ],
)
def test_a_leak_among_200_tenants_is_refused_with_its_line(plant):
    site = hosting(200)
    line = plant(site)
    errors, lines = judge(site)
    assert re.search(r"is broken: tenant '\w+' reaches tenant '\w+'", errors), errors
    assert any(cited.startswith(line) for cited in lines), (errors, lines)


def test_200_tenants_reach_each_other_only_through_public_addresses():
    site = hosting(200)
    route_ipv6(site, "2001:db8:20", "2001:db8:21")
    site["routers"]["t4"]["floating"] = {"203.0.112.40": "w4"}
    site["nodes"]["mirror"] = server("site", "wan", "203.0.112.9/23")
    filter_shared_router(site)
    assert judge(site) == ("", [])
    assert "is broken" in judge(site, STRICT)[0]


def test_200_tenants_that_publish_nothing_need_no_exception():
    site = hosting(200)
    for router in site["routers"].values():
        del router["forwards"]
    assert judge(site, STRICT) == ("", [])


def test_the_assertion_holds_before_the_second_tenant_comes():
    assert judge(hosting(1), STRICT) == ("", [])


def test_the_senders_and_the_services_can_be_narrowed():
    site = hosting(200)
    open_one_port(site)
    (assertion,) = ISOLATED["never"]
    ssh = {"protocol": "tcp", "ports": 22}
    assert (
        judge(site, {"never": [assertion | {"except": ssh}, assertion | {"from": {"tenant": "t8"}}]})[0] == ""
    )
    assert "selects nothing" in judge(site, {"never": [assertion | {"from": "outside"}]})[0]


@pytest.mark.parametrize(
    ("expect", "words"),
    [
        ({"never": {"from": "other_tenants", "to": "any"}}, "can only select receivers"),
        ({"always": {"from": "any", "to": "other_tenants"}}, "only under 'never'"),
        ({"never": {"from": "any", "to": "outside", "except_public": True}}, "needs 'to: other_tenants'"),
    ],
)
def test_a_misplaced_key_is_refused(expect, words):
    (error,) = load_text(json.dumps(hosting(2) | {"expect": expect})).errors
    assert words in error.message


def test_it_does_not_stop_the_forwarding_of_dns_queries():
    site = hosting(2)
    site["networks"]["t0"]["dhcp"] = True
    assert load_text(json.dumps(site | {"expect": STRICT})).findings == ()


def test_it_agrees_with_an_assertion_for_each_pair_of_networks():
    verdicts = set()
    for seed in range(8):
        site = Generator(seed).document
        outside = {router.get("outside") for router in site["routers"].values()}
        inside = {name: one["tenant"] for name, one in site["networks"].items() if name not in outside}
        # The undeclared systems of an outside network belong to no tenant, so only its endpoints count.
        ends = [({"network": name}, tenant) for name, tenant in inside.items()]
        for name, node in site["nodes"].items():
            for device, interface in node.get("interfaces", {}).items():
                if interface["network"] in outside:
                    ends.append(({"interface": f"{name}:{device}"}, node["tenant"]))
        for service in ({}, {"protocol": "tcp", "ports": 22}):
            for sender, tenant in ends:
                pairs = [{"from": sender, "to": to, **service} for to, other in ends if other != tenant]
                expect = {"never": [{"from": sender, "to": "other_tenants", **service}, *pairs]}
                topology = load_text(json.dumps(site | {"expect": expect})).require()
                whole, *parts = (one.status == "broken" for one in decide_assertions(topology).values())
                assert whole == any(parts), (seed, sender, service)
                verdicts.add(whole)
    assert verdicts == {True, False}
