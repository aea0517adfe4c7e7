"""A daemon that was stopped during a change catches up with its consequences."""

from tests.support.waiting import until

ADDRESS = "10.30.1.13"


def test_an_address_that_has_passed_on_meanwhile_is_announced(healed, tmp_path):
    def ping_from_hv2():
        """Retry, because a new userspace tunnel drops packets until it has resolved its next hop."""
        healed.run("hv2", "ip", "netns", "exec", "red-2", "ping", "-c1", "-w10", ADDRESS)

    def cached_entry():
        return healed.run("hv2", "ip", "-n", "red-2", "neighbour", "show", ADDRESS)

    new_mac = healed.run("hv1", "ip", "netns", "exec", "red-1", "cat", "/sys/class/net/eth0/address").strip()
    text = healed.file.read_text()
    text = text.replace(f"red-lan, ip: {ADDRESS}/", "red-lan, ip: 10.30.1.14/")
    text = text.replace("red-lan, ip: 10.30.1.11/", f"red-lan, ip: {ADDRESS}/")
    file = tmp_path / "passed.yaml"
    file.write_text(text)
    ping_from_hv2()
    healed.ok("fail", "daemon", "hv2")
    try:
        healed.run("hv1", "vswitchctl", "apply", str(file), "--yes", "--no-wait")
        until(lambda: healed.in_sync("hv1") and healed.in_sync("hv3"), "the other hosts have the change")
        assert new_mac not in cached_entry()
        healed.ok("heal")
        # Without traffic, Linux never asks again, so only an announcement can change the entry.
        until(lambda: new_mac in cached_entry(), "the neighbour on hv2 knows the new holder")
        ping_from_hv2()
    finally:
        healed.ok("heal")
        healed.run("hv1", "vswitchctl", "apply", str(healed.file), "--yes")
