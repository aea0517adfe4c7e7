"""`validate --stored` names a hazard that only a release before 0.14.0 could store."""

from vswitchctl.diagnostics.stored_errors import find_stored_errors
from vswitchctl.model.state.intent import Stored
from vswitchctl.topology.changed_defaults import find_keys_after_0_14
from vswitchctl.topology.load import load_text
from vswitchctl.topology.upgrade_keys import with_upgrade_keys

SITE = """
name: lab
networks:
  vms: {subnets: 'fd00:1::/56', dhcp: {resolvers: []}, libvirt: true}
nodes:
  br0: {kind: bridge}
"""


def test_a_subnet_that_the_upgrade_keeps_whole_is_named():
    document = load_text(SITE)
    keys = find_keys_after_0_14(document.require())
    stored = Stored(with_upgrade_keys(document.require(), keys), 1, {}, document.sources, upgrade_keys=keys)
    (finding,) = find_stored_errors(stored)
    assert (finding.path, finding.line) == ("networks.vms.subnets", 4)
    assert "remove the range" in finding.remedy
