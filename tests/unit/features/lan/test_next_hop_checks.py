"""A next hop gets an ARP probe only if nothing else can show that it replies."""

from vswitchctl.features.lan.next_hop_checks import NextHopChecks

HOP = "wan", bytes([198, 51, 100, 1])


class Router:
    def __init__(self, *, is_strict: bool = False, is_up: bool = True) -> None:
        self.is_strict = is_strict
        self.is_up = is_up
        self.probes = 0

    def __call__(self, hops, /, *, as_probe):
        self.probes += as_probe
        return dict.fromkeys(hops, self.is_up and (as_probe or not self.is_strict))


def test_a_router_that_has_answered_a_request_is_never_probed() -> None:
    checks, router = NextHopChecks(), Router()
    assert checks.check([HOP], router) == {HOP: True}
    router.is_up = False
    assert checks.check([HOP], router) == {HOP: False}
    assert router.probes == 0


def test_a_router_that_ignores_other_subnets_still_counts_as_alive() -> None:
    checks, router = NextHopChecks(), Router(is_strict=True)
    assert [checks.check([HOP], router) for _ in range(2)] == [{HOP: True}] * 2


def test_a_silent_router_is_probed_once_for_each_fault() -> None:
    checks, router = NextHopChecks(), Router(is_up=False)
    for _ in range(3):
        assert checks.check([HOP], router) == {HOP: False}
    assert router.probes == 1
    checks.check([], router)
    checks.check([HOP], router)
    assert router.probes == 2
