"""A capture recognises the device of a namespace on the host to which it migrates."""

import json

from tests.support.samples.changed_shop import stored
from tests.support.samples.encrypted_site import encrypted_site
from vswitchctl.diagnostics.capture.target import find_target
from vswitchctl.model.state.migrated_vms import Move
from vswitchctl.topology.queries.current_hosts import apply_migrations


def test_the_destination_knows_the_device_before_the_migration() -> None:
    """The loop creates the port before the capture's thread reads the topology again."""
    before = stored(json.dumps(encrypted_site(encryption="none")))
    after = apply_migrations(before, [Move("hv2", "site", "mover", 1, to="hv1", base="br-2")])
    expected = find_target({"site": before}, "mover", "hv1")
    arrived = find_target({"site": after}, "mover", "hv1")
    assert (expected.host, arrived.host) == ("hv2", "hv1")
    assert expected.veths == arrived.veths
    assert [owner.entity for _, owner in expected.veths] == ["links/br-1--mover:eth0"]
