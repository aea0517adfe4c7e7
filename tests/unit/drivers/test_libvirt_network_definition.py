"""The settings of a libvirt network are carried over, or refused with their line."""

from __future__ import annotations

import json

import pytest

from vswitchctl.drivers.libvirt import lease_file
from vswitchctl.drivers.libvirt.network_definition import parse_definition
from vswitchctl.errors import UserError
from vswitchctl.model.state.domains import LibvirtNetwork

NETWORK = """<network xmlns:dnsmasq='http://libvirt.org/schemas/network/dnsmasq/1.0'>
<ip address='172.16.0.1'><dhcp><bootp file='pxelinux.0'/>
<range start='172.16.0.5' end='172.16.0.9'><lease expiry='2' unit='hours'/></range></dhcp></ip>
{}
</network>"""
OPTION = "<dnsmasq:options><dnsmasq:option value='{}'/></dnsmasq:options>"


def test_the_defaults_of_libvirt_are_made_explicit():
    definition = parse_definition("lab", NETWORK.format(OPTION.format("address=/apps.test/172.16.0.5")))
    assert str(definition.address) == "172.16.0.1/16"
    assert definition.dhcp_keys == {
        "boot_file": "pxelinux.0",
        "boot_server": "172.16.0.1",
        "lease_time": 7200,
    }


@pytest.mark.parametrize(
    ("attributes", "file"),
    [("file='/a/x'", "a/x"), ("file='/srv/tftp/x'", "x"), ("file='/x' server='172.16.0.2'", "/x")],
)
def test_only_a_path_on_the_tftp_server_of_libvirt_becomes_relative(attributes, file):
    text = NETWORK.format("").replace("file='pxelinux.0'", attributes)
    text = text.replace("<dhcp>", "<tftp root='/srv/tftp'/><dhcp>")
    assert parse_definition("lab", text).dhcp_keys["boot_file"] == file


@pytest.mark.parametrize(
    "line",
    [
        "<port isolated='yes'/>",
        "<bandwidth/>",
        "<portgroup name='a'><vlan/></portgroup>",
        "<ip address='10.0.0.1'/>",
        "<invention/>",
        "<dns enable='no'/>",
        OPTION.format("dhcp-option=3"),
    ],
)
def test_a_setting_that_would_be_lost_is_refused_with_its_line(line):
    with pytest.raises(UserError, match=f"Line 4, {line}: "):
        parse_definition("lab", NETWORK.format(line))


def test_the_mac_address_of_a_static_host_may_lack_leading_zeros():
    text = NETWORK.format("").replace("<dhcp>", "<dhcp><host mac='52:54:0:AA:0:1' ip='172.16.0.2'/>")
    assert parse_definition("lab", text).hosts[0].mac == "52:54:00:aa:00:01"


def test_a_renewal_keeps_the_names_and_the_other_leases_of_libvirt(tmp_path, monkeypatch):
    monkeypatch.setattr(lease_file, "DIRECTORY", tmp_path)
    ours = {"ip-address": "10.0.0.2", "mac-address": "52:54:00:00:00:02", "hostname": "own", "expiry-time": 5}
    other = {"ip-address": "fd00::9", "expiry-time": 5}
    file = tmp_path / "virbr0.status"
    file.write_text(json.dumps([ours, other]))
    network = LibvirtNetwork("qemu:///system", "default", "uuid", active=True, bridge="virbr0")
    lease_file.renew_leases(network, {lease_file.Lease("52:54:00:00:00:02", "10.0.0.2"): "vm"})
    renewed, kept = json.loads(file.read_text())
    assert (renewed["hostname"], kept) == ("own", other)
    assert renewed["expiry-time"] > 5
