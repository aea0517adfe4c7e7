"""A NIC is shared while the host's network manager runs, which can then take the port over."""

import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.commands import run
from tests.support.daemon.stack import Stack
from tests.support.installed.borrowed_programs import BorrowedPrograms, borrowed_programs
from tests.support.installed.neighbours import NETWORK_MANAGERS, prepared_neighbour
from tests.support.scenarios.named_host_port import named_host_port
from tests.support.scenarios.outsiders import outsider, reaches
from tests.support.waiting import until
from vswitchctl.runtime.time_scale import scaled

ADDRESS = "192.0.2.10"
PREFIX = "2001:db8::"

QUIET_SECONDS = 15
"""A manager that wants its address back has this long to show it. A DHCP client first probes with ARP."""

TOPOLOGY = """
name: shared-nic
networks: {site: {}}
nodes:
  office: {kind: lan, hosts: all, interface: eth0, network: site, shared_with_host: true}
"""


class NetworkManager:
    def __init__(self, programs: BorrowedPrograms) -> None:
        self.programs = programs
        # This stands in for NetworkManager's udev rule on veth devices.
        rule = "[device-veth]\nmatch-device=driver:veth,except:interface-name:=eth0\nmanaged=false\n"
        main = "[main]\nno-auto-default=*\nhostname-mode=none\nauth-polkit=false\n"
        programs.write("/etc/NetworkManager/conf.d/test.conf", main + rule)
        programs.run("rm -r /usr/share/dbus-1/system-services")  # The bus must start no further daemons.
        programs.start_bus()
        programs.start("NetworkManager --debug")
        until(lambda: programs.succeeds("nm-online --wait-for-startup"), "NetworkManager runs")
        programs.run("nmcli connection add type ethernet con-name site ifname eth0")
        programs.run("nmcli connection up site")  # Otherwise it leaves a NIC that has done SLAAC as it is.

    def hand_over(self) -> None:
        self.programs.run("""
            nmcli connection modify site connection.interface-name eth0-host ethernet.mac-address ''
            nmcli device set eth0 managed no
            nmcli device set eth0-host managed yes
            nmcli connection up site
        """)


class Networkd:
    def __init__(self, programs: BorrowedPrograms) -> None:
        self.programs = programs
        programs.run("mkdir /run/systemd")
        self._configure("eth0")
        self._process = programs.start("/usr/lib/systemd/systemd-networkd")

    def _configure(self, device: str) -> None:
        text = f"[Match]\nName={device}\n[Network]\nDHCP=ipv4\n[DHCPv4]\nClientIdentifier=mac\n"
        self.programs.write("/etc/systemd/network/site.network", text)

    def hand_over(self) -> None:
        self._configure("eth0-host")
        self._process.send_signal(signal.SIGHUP)


class Dhclient:
    """ifupdown, with the DHCP client of Debian 12."""

    def __init__(self, programs: BorrowedPrograms) -> None:
        self.programs = programs
        programs.callback(programs.run, "ifdown --all")
        self._bring_up("eth0")

    def _bring_up(self, device: str) -> None:
        self.programs.write("/etc/network/interfaces", f"allow-hotplug {device}\niface {device} inet dhcp\n")
        self.programs.run(f"ifup {device} >>/run/ifup.log 2>&1 || cat /run/ifup.log")

    def hand_over(self) -> None:
        self.programs.run("ifdown eth0; ip link set eth0 up")
        self._bring_up("eth0-host")


class Dhcpcd(Dhclient):
    """ifupdown, with the DHCP client of Debian 13."""

    def __init__(self, programs: BorrowedPrograms) -> None:
        programs.run("rm /usr/sbin/dhclient")
        super().__init__(programs)


@pytest.fixture
def server_log(tmp_path: Path) -> Iterator[Path]:
    """The log of a router on the LAN of eth0, which serves DHCP and sends router advertisements."""
    log = tmp_path / "dnsmasq.log"
    with outsider("site", "eth0", "192.0.2.1/24"):
        run("ip", "-n", "site", "address", "add", f"{PREFIX}1/64", "dev", "eth0", "nodad")
        options = f"""--no-daemon --conf-file=/dev/null --port=0 --no-ping --leasefile-ro --interface=eth0
            --dhcp-range={ADDRESS},{ADDRESS},1h --dhcp-range={PREFIX},ra-only --ra-param=eth0,4,1800
            --dhcp-ignore-clid"""
        command = ["ip", "netns", "exec", "site", "dnsmasq", *options.split()]
        with log.open("w") as output, subprocess.Popen(command, stderr=output) as server:
            yield log
            server.terminate()


@pytest.fixture
def programs(tmp_path: Path, server_log: Path) -> Iterator[BorrowedPrograms]:
    with borrowed_programs(tmp_path, prepared_neighbour(NETWORK_MANAGERS)) as borrowed:
        # With a read-only /sys, the managers do not wait for udev.
        run("mount", "-o", "remount,bind,ro", str(borrowed.root / "sys"))
        yield borrowed


def addresses(device: str) -> str:
    return run("ip", "-oneline", "address", "show", "dev", device, "scope", "global")


def is_online(device: str) -> bool:
    return (
        f" {ADDRESS}/24 " in addresses(device)
        and f" {PREFIX}" in addresses(device)
        and f"dev {device} " in run("ip", "route", "get", "203.0.113.1", check=False)
        and reaches("site", ADDRESS, scaled(1))
    )


def count_returns(seconds: float) -> int:
    """Count how often the NIC is given an IPv4 address within this time."""
    monitor = ("ip", "-4", "-oneline", "monitor", "address", "dev", "eth0")
    events = run("timeout", str(seconds), *monitor, check=False)
    return sum(not line.startswith("Deleted") for line in events.splitlines())


@pytest.fixture
def file(tmp_path: Path, programs: BorrowedPrograms) -> Iterator[Path]:
    """The topology file. The daemon does not see the managers' files, so it gets one that names the port."""
    file = tmp_path / "shared-nic.yaml"
    file.write_text(TOPOLOGY)
    with named_host_port():
        yield file


def wait_until_online(device: str) -> None:
    until(lambda: is_online(device) and "tentative" not in addresses(device), f"{device} is configured")


def check_hand_over(stack: Stack, manager: NetworkManager | Networkd | Dhclient, server_log: Path) -> None:
    leases = server_log.read_text().count("DHCPACK")
    manager.hand_over()
    until(lambda: server_log.read_text().count("DHCPACK") > leases, "the manager has a lease on the port")
    wait_until_online("eth0-host")
    until(lambda: stack.in_sync("shared-nic") and addresses("eth0") == "", "the NIC has no address")


@pytest.mark.parametrize("kind", [NetworkManager, Networkd, Dhclient])
def test_the_addresses_move_and_return_while_the_manager_runs(
    stack: Stack, programs: BorrowedPrograms, server_log: Path, file: Path, kind: type
) -> None:
    manager = kind(programs)
    wait_until_online("eth0")

    stack.apply(file)
    assert is_online("eth0-host")
    assert count_returns(QUIET_SECONDS) == 0
    assert addresses("eth0") == "" and is_online("eth0-host") and stack.in_sync("shared-nic")

    stack.cli("destroy", "shared-nic", "--yes")
    wait_until_online("eth0")

    stack.apply(file)
    check_hand_over(stack, manager, server_log)


def test_dhcpcd_is_reported_until_it_runs_on_the_port_and_the_host_stays_online(
    stack: Stack, programs: BorrowedPrograms, server_log: Path, file: Path
) -> None:
    """dhcpcd asks for its address again whenever that is deleted, and its packet socket sees the reply."""
    manager = Dhcpcd(programs)
    wait_until_online("eth0")
    stack.call("apply", str(file), "--yes")  # The exit code depends on how soon the address is back.

    def report() -> str:
        return str(stack.get("/topologies/shared-nic")["entities"])

    until(lambda: "tries less often" in report(), "the daemon has noticed the fight")
    assert "Make it configure 'eth0-host' instead" in report()
    until(lambda: ADDRESS in addresses("eth0"), "the address is on the NIC again")
    assert is_online("eth0-host")
    check_hand_over(stack, manager, server_log)
