"""A network that libvirt refuses to delete does not keep the other networks."""

from contextlib import closing

import libvirt
import pytest

from vswitchctl.drivers.libvirt import own_networks
from vswitchctl.errors import UserError
from vswitchctl.model.state.joined_nics import ManagedLibvirtNetwork, network_uuid

URI = "test:///default"


@pytest.mark.parametrize("stuck", ["a", "b", "c"])
def test_the_other_networks_are_deleted(stuck: str, monkeypatch: pytest.MonkeyPatch) -> None:
    uuids = {name: network_uuid("site", name) for name in "abc"}
    destroy = libvirt.virNetwork.destroy

    def refuse(network: libvirt.virNetwork) -> None:
        if network.name() == stuck:
            raise libvirt.libvirtError("the network\nis busy\n")
        destroy(network)

    with closing(libvirt.open(URI)) as connection:
        for name, uuid in uuids.items():
            own_networks.define(URI, ManagedLibvirtNetwork(name, uuid, f"br-{name}", 1500, ()))
        with monkeypatch.context() as patched, pytest.raises(UserError, match="the network is busy"):
            patched.setattr(libvirt.virNetwork, "destroy", refuse)
            own_networks.remove(URI, uuids.values())
        left = {network.name() for network in connection.listAllNetworks()}
        own_networks.remove(URI, uuids.values())
    assert left & uuids.keys() == {stuck}
