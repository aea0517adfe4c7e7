"""When a host announces the gateways of a shared LAN to its endpoints."""

from vswitchctl.features.routing.local_gateways import LocalGateways
from vswitchctl.model.state.resources import DesiredState, SharedGateway
from vswitchctl.reconcile.passes import Pass

OLD = SharedGateway("site", "web", bytes([10, 1, 0, 1]), 0x020000000001)
NEW = OLD._replace(packed_ip=bytes([10, 1, 0, 254]))


def pass_with(gateway: SharedGateway) -> Pass:
    return Pass(desired=DesiredState(shared_gateways=frozenset({gateway})))


def test_a_gateway_is_announced_again_only_after_a_pass_without_it() -> None:
    source = LocalGateways()
    (first,) = source.find_new(pass_with(OLD))
    assert first.subjects == [OLD]
    assert first.refresh_interval is None
    assert not source.forget_outdated(pass_with(OLD), pass_with(OLD))
    assert not list(source.find_new(pass_with(OLD)))

    # The announcer's thread does not run between the change and its rollback.
    assert source.forget_outdated(pass_with(OLD), pass_with(NEW))
    assert not first.is_wanted()
    assert source.forget_outdated(pass_with(NEW), pass_with(OLD))
    (second,) = source.find_new(pass_with(OLD))
    assert second.subjects == [OLD]
