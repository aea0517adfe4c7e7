"""Notice that a guest has left its lease for its fixed address without telling libvirt."""

from collections.abc import Collection, Iterator

from vswitchctl.drivers.vm_probe.address_search import AddressSearch, Question
from vswitchctl.model.state.adopted_networks import AdoptedLease
from vswitchctl.model.state.domains import ObservedDomains


class AbandonedLeases:
    """Asks each guest that has a lease and another fixed address which of the two it uses."""

    def __init__(self) -> None:
        self._search = AddressSearch()
        self.is_waiting = False
        """True while a guest may change between its two addresses, for which libvirt has no event."""

    def find(self, leases: Collection[AdoptedLease], domains: ObservedDomains) -> set[AdoptedLease]:
        questions = dict(_list_questions(leases, domains))
        if questions:
            self._search.ask(list(questions.values()), {question.device for question in questions.values()})
        abandoned = set()
        for lease, question in questions.items():
            used = self._search.last_seen(question)
            if lease.address not in used and not set(question.guesses).isdisjoint(used):
                abandoned.add(lease)
        self.is_waiting = bool(questions)
        return abandoned


def _list_questions(
    leases: Collection[AdoptedLease], domains: ObservedDomains
) -> Iterator[tuple[AdoptedLease, Question]]:
    ipv4 = [lease for lease in leases if ":" not in lease.address]
    fixed = {(lease.network, lease.mac): lease.address for lease in ipv4 if lease.is_reserved}
    if not fixed:
        return
    devices = {nic.mac: nic.device for domain in domains.domains if domain.runs for nic in domain.interfaces}
    for lease in ipv4:
        address = fixed.get((lease.network, lease.mac))
        if address and not lease.is_reserved and devices.get(lease.mac):
            yield lease, Question(devices[lease.mac], lease.mac, 0, (lease.address, address))
