"""What switches know of a guest goes with it."""

from tests.support.migration.guests import GuestLab
from tests.support.waiting import until

NIC, NESTED = "52:54:00:aa:00:01", "52:54:00:bb:00:01"


def test_macs_learned_behind_it_and_what_hit_its_rules(hosts: GuestLab) -> None:
    """Somebody nested in the guest sends once, and is silent from then on."""

    def learned() -> dict[str, str]:
        """Bridge -> behind what it has learned that MAC. A tunnel's device is named after where it leads."""
        views = hosts.api("hv3", f"/macs?kind=learned&mac={NESTED}")
        return {one["bridge"]: one["device"][:3] if one["port"] == "fabric" else one["port"] for one in views}

    def hits() -> int:
        return sum(int(one["packets"]) for one in hosts.api("hv3", "/acls"))

    until(lambda: hosts.pinged("db"), "the guest answers")
    console = hosts.console("hv1", "db")
    sends = f"ip link set eth0 address {NESTED}; ping -c1 10.1.0.3; ip link set eth0 address {NIC}"
    assert console.succeeds(sends)
    console.close()
    at_hv1 = {"br-1": f"db:{NIC}", "br-3": "br1"}.items()
    until(lambda: learned().items() >= at_hv1, "it is learned")
    until(lambda: hits() > 0, "packets are counted")
    before = hits()
    hosts.migrate("db", "hv1", "hv2")
    at_hv2 = {"br-2": f"db:{NIC}", "br-3": "br2"}.items()
    until(lambda: learned().items() >= at_hv2, "it is found there")
    until(lambda: hosts.api("hv3", "/migrations")[-1]["macs"] == 1, "its migration tells of it")
    hosts.ok("fail", "daemon", "hv1")
    hosts.ok("heal")
    until(lambda: hits() >= before, "what its former host counted outlasts the daemon there")
    hosts.migrate("db", "hv2", "hv1")
    until(lambda: learned().items() >= at_hv1, "and back again")
    until(lambda: hits() >= before, "and so is what was counted")
