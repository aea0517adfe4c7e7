"""The settings of a libvirt network are read as release 0.13.0 copied them, so that copies are recognised."""

import pytest

from vswitchctl.drivers.libvirt.network_definition import parse_definition

NETWORK = """<network xmlns:dnsmasq='http://libvirt.org/schemas/network/dnsmasq/1.0'>
<ip address='172.16.0.1'><dhcp><bootp file='pxelinux.0'/>
<range start='172.16.0.5' end='172.16.0.9'><lease expiry='2' unit='hours'/></range></dhcp></ip>
{}
</network>"""
OPTION = "<dnsmasq:options><dnsmasq:option value='{}'/></dnsmasq:options>"


def test_the_defaults_of_libvirt_are_made_explicit():
    definition = parse_definition(NETWORK.format(OPTION.format("address=/apps.test/172.16.0.5")))
    assert definition.ranges == ("172.16.0.5-172.16.0.9",)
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
    assert parse_definition(text).dhcp_keys["boot_file"] == file


def test_the_mac_address_of_a_static_host_may_lack_leading_zeros():
    text = NETWORK.format("").replace("<dhcp>", "<dhcp><host mac='52:54:0:AA:0:1' ip='172.16.0.2'/>")
    assert parse_definition(text).hosts[0].mac == "52:54:00:aa:00:01"
