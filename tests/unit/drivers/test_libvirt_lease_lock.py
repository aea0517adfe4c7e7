"""A renewal of leases waits for libvirt's helper, so that neither loses a lease of the other."""

import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor, wait

from vswitchctl.drivers.libvirt import lease_file
from vswitchctl.drivers.libvirt.lease_file import Lease, read_leases, renew_leases
from vswitchctl.model.state.domains import LibvirtNetwork

HELPER = """
import fcntl, json, os, sys
with open(sys.argv[1], "w") as lock:
    fcntl.lockf(lock, fcntl.LOCK_EX, 1)
    print("locked", flush=True)
    sys.stdin.read()
    with open(sys.argv[2], "w") as leases:
        json.dump([{"ip-address": "10.1.0.2", "mac-address": "52:54:00:00:00:02"}], leases)
    os.unlink(sys.argv[1])
"""


def test_a_lease_that_the_helper_writes_meanwhile_is_kept(tmp_path, monkeypatch):
    monkeypatch.setattr(lease_file, "DIRECTORY", tmp_path)
    monkeypatch.setattr(lease_file, "HELPER_LOCK", tmp_path / "helper.pid")
    network = LibvirtNetwork("qemu:///system", "default", "uuid", active=True, bridge="virbr0")
    command = [sys.executable, "-Sc", HELPER, lease_file.HELPER_LOCK, tmp_path / "virbr0.status"]
    with (
        ThreadPoolExecutor(1) as thread,
        subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as helper,
    ):
        helper.stdout.readline()
        renewal = thread.submit(renew_leases, network, {Lease("52:54:00:00:00:01", "10.1.0.1"): "web"})
        assert not wait([renewal], timeout=0.2).done
    renewal.result()
    assert {lease.address for lease in read_leases(network)} == {"10.1.0.1", "10.1.0.2"}
    assert not lease_file.HELPER_LOCK.exists()
