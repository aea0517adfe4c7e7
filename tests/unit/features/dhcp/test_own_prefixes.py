"""Each interface of a divided subnet has a /64 that no other interface has, however it got its address."""

from ipaddress import IPv6Interface, IPv6Network

import pytest

from tests.support.samples.named_vms import member
from vswitchctl.changes.older_hosts import refuse_new_keys
from vswitchctl.errors import Conflict
from vswitchctl.model.document.topology import Expect
from vswitchctl.model.state.intent import Stored
from vswitchctl.reachability.check import decide_assertions
from vswitchctl.topology.addresses.automatic import NetworkAddresses, with_chosen_addresses
from vswitchctl.topology.changed_defaults import find_keys_after_0_14, find_upgrade_keys
from vswitchctl.topology.checks.automatic_addresses import check_assigned_address_conflicts
from vswitchctl.topology.editing.current_text import current_text
from vswitchctl.topology.joined_nics import with_joined_nics
from vswitchctl.topology.load import load_text
from vswitchctl.topology.queries.owned_subnets import owned_subnets
from vswitchctl.topology.upgrade_keys import with_upgrade_keys
from vswitchctl.topology.validate import edit_errors


def site(*addresses, subnet="fd00:1::/61", keys="", rest="", dhcp="{resolvers: []}"):
    nodes = "".join(
        f"  n{number}: {{kind: namespace, bridge: br0, interfaces: {{eth0: {{network: vms, ip: '{ip}'}}}}}}\n"
        for number, ip in enumerate(addresses)
    )
    network = f"subnets: '{subnet}', dhcp: {dhcp}, libvirt: true, {keys}"
    return f"name: lab\nnetworks:\n  vms: {{{network}}}\nnodes:\n  br0: {{kind: bridge}}\n{nodes}{rest}"


def chosen(text, former=None, taken=frozendict()):
    return with_chosen_addresses(load_text(text).require(), former, taken)


def numbers(topology):
    return [int(IPv6Interface(interface.ip[0])) >> 64 & 0xFF for interface in topology.endpoints().values()]


def test_automatic_addresses_fill_all_prefixes_but_the_first():
    assert sorted(numbers(chosen(site(*["auto"] * 7)))) == [1, 2, 3, 4, 5, 6, 7]
    (error,) = load_text(site(*["auto"] * 8)).errors
    assert "in subnet fd00:1::/61" in error.message


def test_an_automatic_address_avoids_each_prefix_that_holds_a_known_address():
    text = site(
        "fd00:1:0:1::5/61",
        "auto",
        keys="reserved: 'fd00:1:0:2::5', addresses: {db: 'fd00:1:0:3::5'}",
        rest="groups: {old: {addresses: ['fd00:1:0:4::5', 'fd00:1:0:5::/64']}}",
    )
    assert numbers(chosen(text, taken={("vms", "fd00:1:0:6::5"): "52:54:00:00:00:01"})) == [1, 7]


def test_joined_nics_get_the_address_that_slaac_derives_in_a_free_prefix():
    pool = NetworkAddresses(chosen(site("fd00:1:0:1::5/61")), "vms")
    macs = [f"52:54:00:00:00:0{number}" for number in range(1, 7)]
    addresses = [pool.choose(mac, mac)[0] for mac in macs]
    assert {IPv6Interface(text).packed[7] for text in addresses} == {2, 3, 4, 5, 6, 7}
    assert addresses[0].endswith(":5054:ff:fe00:1/61")
    assert pool.keeps(macs[0], macs[0], addresses[0])
    assert not pool.keeps(macs[1], macs[1], addresses[0].replace("fe00:1/", "fe00:2/"))
    with pytest.raises(Conflict):
        pool.choose("last", "52:54:00:00:00:09")


def test_an_interface_keeps_its_prefix_with_a_new_mac_address():
    before = chosen(site("auto"))
    after = chosen(site("auto").replace("ip:", "mac: '52:54:00:00:00:09', ip:"), before)
    assert numbers(after) == numbers(before)
    assert after.interface("n0:eth0").ip[0].endswith(":5054:ff:fe00:9/61")


def test_adding_dhcp_keeps_the_addresses():
    before = chosen(site("auto", "auto", subnet="fd00:1::/48", dhcp="false"))
    assert chosen(site("auto", "auto", subnet="fd00:1::/48"), before).endpoints() == before.endpoints()


@pytest.mark.parametrize(
    ("addresses", "keys"),
    [
        (["fd00:1:0:1::5/61", "fd00:1:0:1::6/61"], ""),
        (["fd00:1:0:1::6/61"], "addresses: {db: 'fd00:1:0:1::5'}"),
    ],
)
def test_only_the_first_prefix_can_be_shared(addresses, keys):
    text = site(*addresses, keys=keys)
    (error,) = load_text(text).errors
    assert "fd00:1:0:1::6 lies in fd00:1:0:1::/64" in error.message
    assert "shared fd00:1::/64" in error.remedy
    assert not load_text(text.replace(":0:1::", "::")).errors


def test_one_new_node_cannot_take_the_prefix_of_another():
    addresses = ["fd00:1:0:1::5/61", "fd00:1:0:2::5/61", "fd00:1:0:3::5/61"]
    before = load_text(site(*addresses)).require()
    nodes = load_text(site(*addresses, "fd00:1:0:4::6/61")).require()
    intruder = load_text(site("auto", "auto", "auto", "fd00:1:0:2::6/61")).require().nodes["n3"]
    errors, _ = edit_errors(nodes.model_copy(update={"nodes": {**before.nodes, "n3": intruder}}), before)
    assert ["lies in fd00:1:0:2::/64" in error.message for error in errors] == [True]


def test_a_fixed_address_does_not_displace_an_automatic_prefix_unasked():
    before = chosen(site("auto"))
    (number,) = numbers(before)
    after = load_text(site("auto", f"fd00:1:0:{number}::5/61")).require()
    (issue,) = check_assigned_address_conflicts(after, before)
    assert "already assigned automatically to endpoint 'n0:eth0'" in issue.message


def test_of_two_joined_nics_in_one_prefix_the_later_waits_for_another():
    nics = [
        member(number, f"vm{number}")._replace(network="vms", ip=f"fd00:1:0:1::{number}/61")
        for number in (1, 2)
    ]
    stored = with_joined_nics(Stored(load_text(site()).require(), 1, {}), nics)
    assert list(stored.topology.endpoints()) == [f"vm1:{nics[0].mac}"]
    assert list(stored.refused_nics) == ["nodes/vm2"]


@pytest.mark.parametrize("find_keys", [find_upgrade_keys, find_keys_after_0_14])
def test_a_stored_network_with_a_large_subnet_stays_as_it_was(find_keys):
    without_dhcp = chosen(site("fd00:1:0:1::5/61", "fd00:1:0:1::6/61", *["auto"] * 9, dhcp="false"))
    stored = without_dhcp.model_copy(update={"networks": load_text(site()).require().networks})
    upgraded = with_upgrade_keys(stored, find_keys(stored))
    assert with_chosen_addresses(upgraded, upgraded).endpoints() == stored.endpoints()
    assert not any(owned_subnets(upgraded, interface) for interface in upgraded.endpoints().values())


def test_a_host_of_the_previous_release_prevents_a_division():
    class Host:
        version = "0.14.0"

    refuse_new_keys(load_text(site(subnet="fd00:1::/64")).require(), {"hv2": Host})
    with pytest.raises(Conflict, match="too old to give each interface of network 'vms' a /64: hv2"):
        refuse_new_keys(load_text(site()).require(), {"hv2": Host})


def test_a_vm_that_has_yet_to_join_owns_the_prefix_of_its_assigned_address():
    rule = "{direction: in, action: allow, from: {cidr: 'fd00:1:0:3::77/128'}}"
    text = site("fd00:1::5/61", keys="addresses: {db: 'fd00:1:0:3::5'}", rest=f"acls: {{one: [{rule}]}}")
    topology = load_text(text.replace("ip:", "acls: one, ip:")).require()

    def decide(vm):
        assertion = {"from": {"interface": vm}, "to": {"interface": "n0:eth0"}, "protocol": "tcp"}
        expect = Expect.model_validate({"never": [assertion]})
        (outcome,) = decide_assertions(topology.model_copy(update={"expect": expect})).values()
        return outcome.status

    assert (decide("vms/db"), decide("vms/other")) == ("broken", "holds")


AUTOMATIC = """\
name: shop
networks:
  web: {subnets: [10.1.0.0/24, auto], gateway: 10.1.0.1}  # Both versions.
  db: {subnets: Auto}
  island: {subnets: auto}
routers: {edge: {networks: [web, db]}}
nodes: {br0: {kind: bridge}}
"""


def test_auto_is_a_unique_local_subnet_of_its_own_with_a_gateway_if_it_is_routed():
    networks = load_text(AUTOMATIC).require().networks
    other = load_text(AUTOMATIC.replace("shop", "lab")).require().networks
    subnets = [IPv6Network(network.subnets[-1]) for network in (*networks.values(), *other.values())]
    assert len(set(subnets)) == 6
    assert all(subnet.prefixlen == 48 and subnet.subnet_of(IPv6Network("fd00::/8")) for subnet in subnets)
    assert str(subnets[0]) == "fd97:eff3:cd1::/48", "another hash would renumber every stored network"
    gateways = [network.gateway for network in networks.values()]
    assert gateways == [("10.1.0.1", str(subnets[0][1])), (str(subnets[1][1]),), ()]
    spelled_out = AUTOMATIC.replace("gateway: 10.1.0.1", "gateway: [10.1.0.1, auto]")
    assert load_text(spelled_out).require().networks == networks


@pytest.mark.parametrize("change", [("10.1.0.1}", "10.1.0.1, mtu: 1400}"), ("10.1.0.", "10.9.0.")])
def test_an_edit_of_the_network_leaves_auto_in_the_file(change):
    edited = AUTOMATIC.replace(*change)
    text = current_text(AUTOMATIC, "shop.yaml", load_text(edited).require()).text
    assert "/24, auto]" in text
    assert load_text(text).require().networks == load_text(edited).require().networks
