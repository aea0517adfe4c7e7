"""A device in another namespace is not mistaken for the host port that has the same ifindex."""

from types import SimpleNamespace
from unittest.mock import Mock, patch

from vswitchctl.drivers.netlink import host_addresses
from vswitchctl.model.state.host_device import host_port
from vswitchctl.model.state.resources import ROOT, Owner


def test_an_ifindex_counts_only_in_its_namespace() -> None:
    owner = Owner("lab", "nodes/up")
    nic = SimpleNamespace(index=2, name="eth0", owner=None)
    port = SimpleNamespace(index=3, name=host_port("eth0"), owner=owner, kind="veth", peer=4, peer_nsid=None)
    veth = SimpleNamespace(index=5, name="web", owner=owner, kind="veth", peer=3, peer_nsid=0)
    links = (nic, port, veth)
    root = Mock(links={link.name: link for link in links}, by_index={link.index: link for link in links})
    work = Mock(host=Mock(contents={ROOT: root}), not_failed=lambda _: ())
    inner = Mock(namespace="web", link=Mock(index=3))
    with patch.object(host_addresses, "_move") as move:
        host_addresses.restore_host_addresses(work, {Mock(namespace=ROOT, link=veth): None})
        move.assert_not_called()
        deleted = host_addresses.restore_host_addresses(
            work, {Mock(namespace=ROOT, link=port): None, inner: None}
        )
    assert list(deleted) == [inner]
