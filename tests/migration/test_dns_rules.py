"""A VM that may reach only one name keeps downloading from it through live migrations."""

import socket
import threading
from contextlib import closing, contextmanager, suppress
from itertools import product

import yaml

from tests.support.lab.dns_rules import NAME, RULE, update_servers
from tests.support.migration.guests import HYPERVISORS
from tests.support.scenarios.changing_resolver import RESOLVER
from tests.support.scenarios.rented_server import FAR4
from tests.support.traffic.frames import socket_in
from tests.support.waiting import until


@contextmanager
def endless_file(provider):
    """Send data to the first client for as long as it reads. Yield a list of the address that it used."""
    addresses, done = [], threading.Event()

    def serve():
        with suppress(OSError), listener.accept()[0] as connection:
            addresses.append(connection.getsockname()[0])
            connection.settimeout(listener.gettimeout())
            while not done.wait(0.05):
                connection.sendall(b"x" * 2000)

    with socket_in(provider, socket.AF_INET, socket.SOCK_STREAM) as listener:
        listener.bind(("", 81))
        listener.listen()
        thread = threading.Thread(target=serve)
        thread.start()
        try:
            yield addresses
        finally:
            done.set()
            thread.join()


def test_the_download_goes_on_and_nothing_else_is_reached(hosts, tmp_path):
    document, file = yaml.safe_load(hosts.file.read_text()), tmp_path / "names.yaml"
    document["networks"]["named"] |= {
        "gateway": "10.5.0.1",
        "dhcp": {"resolvers": RESOLVER},
        "portgroups": {"default": {"acls": "updates"}},
    }
    document["acls"]["updates"] = [RULE, {"direction": "in", "action": "allow"}]
    document["routers"] = {"edge": {"tenant": "red", "networks": "named", "through_host": "hv3"}}
    file.write_text(yaml.safe_dump(document, sort_keys=False))

    def run(host, command):
        with closing(hosts.console(host, "updater")) as guest:
            return guest.run(command)[1]

    def check_download(host):
        before = int(run(host, "wc -c </tmp/file"))
        until(lambda: int(run(host, "wc -c </tmp/file")) > before + 100_000, "the download goes on")

    try:
        with update_servers(hosts, HYPERVISORS, "hv3") as provider:
            hosts.run("hv1", "vswitchctl", "apply", str(file), "--yes")
            hosts.define("hv1", "updater", "52:54:00:aa:00:66", "dhcp", network="named")
            hosts.boot("hv1", "updater")
            until(lambda: "saw" in run("hv1", f"timeout 5 nc {NAME} 80"), "the VM reaches the server")
            with endless_file(provider) as addresses:
                run("hv1", f": >/tmp/file; tail -f /dev/null | nc {NAME} 81 >/tmp/file & usleep 100000")
                check_download("hv1")
                for source, target in (HYPERVISORS, HYPERVISORS[::-1]):
                    hosts.migrate("updater", source, target, "--persistent", "--undefinesource")
                    check_download(target)
                    assert "saw" in run(target, f"timeout 20 nc {addresses[0]} 80")
                    assert "saw" in run(target, f"timeout 20 nc {NAME} 80")
                    for other in (FAR4, "other.example.org"):
                        assert "saw" not in run(target, f"timeout 2 nc {other} 80")
    finally:
        for host, verb in product(HYPERVISORS, ("destroy", "undefine")):
            hosts.succeeds(host, "virsh", verb, "updater")
        hosts.run("hv1", "vswitchctl", "apply", str(hosts.file), "--yes")
