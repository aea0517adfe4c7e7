"""Which rules of iptables would miss the packets that skip a Linux bridge."""

import pytest

from vswitchctl.drivers import firewall_chains


@pytest.mark.parametrize(
    ("rule", "is_skipped"),
    [
        ("-m physdev --physdev-is-in -j DROP", True),
        ("-m physdev --physdev-in link0 -j DROP", True),
        ("-m physdev --physdev-out li+ --physdev-is-bridged -j REJECT", True),
        ("-m physdev ! --physdev-in vnet3 -j DROP", True),
        ("-m physdev ! --physdev-is-in -j ACCEPT", True),
        ("-m physdev --physdev-is-in -j ACCEPT", True),
        ("-m physdev ! --physdev-is-bridged -j ACCEPT", True),
        ("-m physdev --physdev-is-bridged -j ACCEPT", False),
        ("-m physdev --physdev-in vnet3 -g FI-vnet3", False),
        ("-m physdev --physdev-out vnet+ --physdev-is-bridged -g FO-vnet3", True),
        ("-i virbr0 -j DROP", False),
    ],
)
def test_only_a_physdev_rule_that_may_judge_the_links_packets_counts(monkeypatch, rule, is_skipped):
    monkeypatch.setattr(firewall_chains, "list_ruleset", lambda _: [])
    monkeypatch.setattr(firewall_chains, "list_iptables_rules", lambda: ["*filter", f"-A FORWARD {rule}"])
    assert firewall_chains.has_bridge_rules("link0") == is_skipped
