"""Keep what DNS rules need from this host: running relays, and a published list of its addresses."""

import time
from collections.abc import Mapping
from ipaddress import ip_interface
from typing import Final

from vswitchctl.drivers.dnsmasq.instance import DIRECTORY, Instance
from vswitchctl.intent.database import IntentDatabase
from vswitchctl.model.concerns import concerning
from vswitchctl.model.entity_id import Section
from vswitchctl.model.state.host_quota import MAX_PUBLISHED_ADDRESSES
from vswitchctl.model.state.resources import Owner
from vswitchctl.reconcile.feature_hooks import RuntimeHooks
from vswitchctl.reconcile.host_setting import HostSetting, Problem, SettingInputs, Wanted, warning
from vswitchctl.runtime.differences import without_none
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.topology.queries.dns_names import names_by_acl

Addresses = tuple[str, ...]


RELAY_TIMEOUT: Final = scaled(3.0)


class RunningRelays(HostSetting[str, bool]):
    """Lets a topology wait for the keeper, which needs a second to load. Each namespace is an item."""

    name = "the DNS relays"

    def desired(self, inputs: SettingInputs) -> dict[str, Wanted[bool]]:
        services = inputs.desired.services.items()
        return {namespace: Wanted(True, spec.owner) for namespace, spec in services if spec.name_rules}

    def read(self, wanted: Mapping[str, bool], inputs: SettingInputs) -> dict[str, bool]:
        return {namespace: Instance(DIRECTORY / namespace).has_relay for namespace in wanted}

    def apply(self, difference: Mapping[str, bool | None], inputs: SettingInputs) -> dict[str, Problem]:
        deadline = time.monotonic() + RELAY_TIMEOUT
        for namespace in difference:
            while not Instance(DIRECTORY / namespace).has_relay and time.monotonic() < deadline:
                time.sleep(0.05)
        return {}

    def describe_waiting(self, value: bool) -> str:
        return "the DNS service does not forward queries yet"


class PublishedAddresses(HostSetting[Owner, Addresses]):
    """Keeps the DNS rules on the other hosts from opening a path to this one.

    Each topology with DNS rules and several hosts is an item, and all items have the same value.
    """

    name = "the published addresses of this host"
    check_interval = 60.0  # A restore of the database deletes the rows.

    def __init__(self, store: IntentDatabase) -> None:
        self._store = store

    def desired(self, inputs: SettingInputs) -> dict[Owner, Wanted[Addresses]]:
        owners = [
            Owner(name, Section.HOSTS.id(inputs.host))
            for name, stored in inputs.intent.items()
            if len(stored.topology.hosts) > 1 and names_by_acl(stored.topology)
        ]
        devices = inputs.netlink.addressed.values() if owners else ()
        addresses = sorted({str(ip_interface(text).ip) for device in devices for text in device.addresses})
        return {owner: Wanted(tuple(addresses), owner) for owner in owners}

    def apply(
        self, difference: Mapping[Owner, Addresses | None], inputs: SettingInputs
    ) -> dict[Owner, Problem]:
        items = without_none(difference)
        addresses = next(iter(items.values()), ())
        if addresses or self._store.has_published_addresses():
            self._store.publish_addresses(addresses[:MAX_PUBLISHED_ADDRESSES])
        if len(addresses) <= MAX_PUBLISHED_ADDRESSES:
            return {}
        reason = (
            f"this host has more than {MAX_PUBLISHED_ADDRESSES} addresses, so a DNS reply could open some "
            "of them on other hosts"
        )
        remedy = "put a 'deny' rule for them before the rules with 'dns'"
        return dict.fromkeys(items, warning("DNS rules", reason, remedy, concerning("unpublished")))


HOOKS = RuntimeHooks(settings=lambda context: [RunningRelays(), PublishedAddresses(context.store)])
