"""Count the addresses that this host assigns to its VMs against its quota."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable

from vswitchctl.intent.joined_nic_notes import ADDRESS, Note, split_subject
from vswitchctl.model.identifiers import strip_prefix_length
from vswitchctl.model.state.host_quota import find_exceeded_quota
from vswitchctl.model.state.joined_nics import JoinedNic
from vswitchctl.model.topology import Topology
from vswitchctl.topology.addresses.pools import NO_ADDRESS_LEFT


class AddressQuota:
    """The addresses of one topology that a host uses or has locked, by network."""

    def __init__(
        self, host: str, topology: Topology, rows: Iterable[JoinedNic], locks: Iterable[Note]
    ) -> None:
        self._networks = topology.networks
        self._own = defaultdict[str, set[str]](set)
        self._elsewhere = defaultdict[str, set[str]](set)
        for row in rows:
            addresses = self._own if row.host == host else self._elsewhere
            addresses[row.network].update(map(strip_prefix_length, row.ip.split()))
        for lock in locks:
            subject = split_subject(lock.subject)
            words = subject.value.split(" ")
            if subject.kind == ADDRESS and len(words) == 2:
                network, address = words
                self._own[network].add(address)

    def take(self, name: str, addresses: Iterable[str]) -> str:
        """Count the addresses of a NIC, or return why it may not have them. Those in use always pass."""
        own = self._own[name]
        elsewhere = self._elsewhere[name]
        network = self._networks.get(name)
        new = set(map(strip_prefix_length, addresses)) - own - elsewhere
        if new and network:
            reason = find_exceeded_quota(network.subnets, network.range, own - elsewhere, new)
            if reason:
                remedy = "start the VM on another host, or add addresses"
                return f"{NO_ADDRESS_LEFT} for this host, because {reason}; {remedy}"
        own.update(new)
        return ""
