"""The steps of the site test that reboot hosts under traffic. Both VMs run on hv1 before and after."""

import socket
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from subprocess import CompletedProcess

from tests.support.documents import block
from tests.support.installed.host import Host
from tests.support.installed.site import (
    ECHO_PORT,
    FLOATING_IP,
    FORWARDED_PORT,
    INTERNET_SERVER,
    NAT_ADDRESS,
    Site,
    connect_from_vm,
)
from tests.support.installed.sockets import accept, assert_echoes, connect, listen
from tests.support.waiting import until

PORT = 8000

OPEN_CONNECTIONS = (
    "rm -f /stop /opened; (count=0; until [ -e /stop ]; do "
    f"nc {INTERNET_SERVER} {PORT} -e cat & count=$((count + 1)); usleep 400000; "
    "done; echo $count >/opened) </dev/null >/dev/null 2>&1 & true"
)


@contextmanager
def lasting_connections(site: Site) -> Iterator[None]:
    """Hold a connection through source NAT, the floating IP and the port forward."""
    with (
        connect_from_vm(site.web2, site.outside, INTERNET_SERVER, PORT) as outbound,
        connect(site.outside, FLOATING_IP, ECHO_PORT) as floating,
        connect(site.outside, NAT_ADDRESS, FORWARDED_PORT) as forwarded,
    ):
        for connection in (outbound, floating, forwarded):
            assert_echoes(connection, "before the maintenance")
        yield
        for connection in (outbound, floating, forwarded):
            assert_echoes(connection, "after the maintenance")


@contextmanager
def new_connections(site: Site) -> Iterator[None]:
    """Have web2 keep opening connections through source NAT, and check each of them at the end.

    The server sends first, which works only if the host that translates by then knows the connection. Do not
    migrate web2 meanwhile, because QEMU can corrupt a busy emulated VM (see `GuestLab.migrate_command`).
    """
    accepted: list[socket.socket] = []
    has_ended = threading.Event()

    def accept_all() -> None:
        while not has_ended.is_set():
            with suppress(TimeoutError):
                accepted.append(stack.enter_context(accept(listener)))

    with ExitStack() as stack, ThreadPoolExecutor(1) as thread:
        listener = stack.enter_context(listen(site.outside, INTERNET_SERVER, PORT))
        listener.settimeout(0.2)
        thread.submit(accept_all)
        try:
            site.web2.run(OPEN_CONNECTIONS)
            until(lambda: accepted, "web2 opens connections")
            yield
            opened = int(site.web2.run("touch /stop; until [ -s /opened ]; do sleep 1; done; cat /opened"))
            until(lambda: len(accepted) == opened, f"all {opened} connections of web2 have arrived")
        finally:
            has_ended.set()
        for number, connection in enumerate(accepted):
            assert_echoes(connection, f"connection {number} of {opened}")
        print(f"       all {opened} connections have survived")


def _follow_the_vms(site: Site) -> None:
    for host in site.hypervisors:
        running = host.run("virsh list --name").split()
        for vm in (site.web1, site.web2):
            if vm.name in running and vm.host is not host:
                vm.attach_console(host)


def _reboot(host: Host) -> None:
    host.reboot()
    host.wait_for_service()


def _bring_the_vms_home(site: Site) -> None:
    for vm in (site.web1, site.web2):
        if vm.host is not site.hv1:
            site.hv1.run(f"vswitchctl migrate {vm.name} --to hv1")
            vm.attach_console(site.hv1)


def _assert_safe(site: Site, host: Host, result: CompletedProcess[str]) -> None:
    """Only the namespace on hv3, which is not movable, may depend on a host."""
    dependencies = [line for line in result.stdout.splitlines() if line.startswith("- ")]
    expected = ["- these namespaces are on host hv3: shop/pg"] if host is site.hv3 else []
    assert (dependencies, result.returncode) == (expected, len(expected)), result.stdout + result.stderr


def reboot_each_host_in_turn(site: Site) -> None:
    """Follow "Reboot a host" in docs/how-to/maintain-a-cluster.md."""
    evacuate, begin = block("sh", "vswitchctl evacuate hv2").splitlines()
    end = block("sh", "vswitchctl cluster status --wait\nvswitchctl cluster maintenance")
    for host, member in ((site.hv1, site.hv2), (site.hv2, site.hv3), (site.hv3, site.hv1)):
        with lasting_connections(site):
            member.run(evacuate.replace("hv2", host.name))
            _follow_the_vms(site)
            with new_connections(site):
                _assert_safe(site, host, member.call(begin.replace("hv2", host.name)))
                _reboot(host)
                assert f"In maintenance: host {host.name}" in member.call("vswitchctl status").stdout
                member.run(end.replace("hv2", host.name))
        site.wait_for_problems()
    _bring_the_vms_home(site)


def shut_down_the_nat_host_without_the_mode(site: Site) -> None:
    """`evacuate` says that the gateway remains. A restart leaves it there, and a shutdown hands it over."""

    def keeps_the_gateway(host: Host) -> bool:
        result = host.call(f"vswitchctl evacuate {host.name}")
        assert result.returncode == 0, result
        return "wan" in result.stderr and f"vswitchctl cluster maintenance {host.name}" in result.stderr

    host = until(lambda: next(filter(keeps_the_gateway, site.hypervisors), None), "a host translates")
    _follow_the_vms(site)
    with lasting_connections(site), new_connections(site):
        handed_over = "no gateway depends on it any more"
        earlier = host.journal("-u", "vswitchctl").count(handed_over)
        host.run("systemctl restart vswitchctl")
        assert host.journal("-u", "vswitchctl").count(handed_over) == earlier
        site.wait_for_problems()
        _reboot(host)
        assert host.journal("-u", "vswitchctl").count(handed_over) == earlier + 1
        site.wait_for_problems()
    _bring_the_vms_home(site)
