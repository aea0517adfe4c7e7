"""Without a client that has a key, the VPN has no thread, no timer and no poll."""

from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.support.waiting import until
from vswitchctl.features.vpn import runtime
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.resources import DesiredState, NamespaceSpec, Owner
from vswitchctl.pki.wireguard_keys import generate_pair
from vswitchctl.reconcile.host_setting import SettingInputs
from vswitchctl.reconcile.passes import Pass, PassChanges
from vswitchctl.reconcile.setting_runner import SettingRunner
from vswitchctl.topology.load import load_text
from vswitchctl.topology.queries.vpn import hub_name

SITE = """\
name: idle
networks:
  vms: {subnets: 10.1.0.0/24}
nodes:
  br0: {kind: bridge}
"""
CLIENT = "  alice: {{kind: wireguard, network: vms, ip: 10.1.0.2/24, key: {}}}"


@pytest.mark.parametrize("text", [SITE, SITE + CLIENT.format("null")])
def test_the_timers_end_with_the_last_key(tmp_path: Path, text: str) -> None:
    context = SimpleNamespace(state_dir=tmp_path)
    assert not runtime.HOOKS.workers(context) and not runtime.HOOKS.announcements(context)
    runner = SettingRunner(runtime.HOOKS.settings(context), lambda: None)
    desired = DesiredState()
    desired.netlink.namespaces[hub_name("idle", "idle")] = NamespaceSpec(Owner("idle", "tenants/idle"))

    def next_wakeup(text: str, generation: int) -> float | None:
        """Run the scheduler in this thread, and return the seconds for which it would then sleep."""
        stored = Stored(load_text(text, "yaml", "idle.yaml").require(), generation, {}, home="hv1")
        runner.judge(SettingInputs("hv1", {"idle": stored}, desired, None), {})
        runner.passed(Pass(), Pass(), PassChanges())
        former = runner.attempts()[runtime.Hubs]

        def is_applied() -> bool:
            runner._schedule()
            return runner.attempts()[runtime.Hubs] is not former

        until(is_applied, "the hubs are configured")
        return runner._schedule()

    with_client = SITE + CLIENT.format(f'"{generate_pair().public}"')
    assert next_wakeup(text, 1) is None
    assert next_wakeup(with_client, 2) <= runtime.KEY_CHECK_INTERVAL
    assert next_wakeup(text, 3) is None
