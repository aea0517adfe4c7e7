"""The package's timer writes a backup that restores a lost host, and its failure shows in `status`."""

import json

import pytest

from tests.support.bundles import Bundle
from tests.support.documents import block
from tests.support.installed.checkout import native_release
from tests.support.installed.host import Host
from tests.support.installed.hosts import Hosts
from tests.support.installed.packages import prepared_package
from tests.support.installed.restore_steps import BACKUP, DAILY_BACKUPS, let_the_timer_back_up
from tests.support.installed.roots import PLAIN_HOST, prepared_root
from tests.support.scenarios.manual_networks import dhcp_example
from tests.support.waiting import until

PING = "ip netns exec shop1 ping -c 1 -w 5 10.1.0.12"


def install(hosts: Hosts) -> Host:
    package = prepared_package()
    host = hosts.boot("hv1", prepared_root(native_release(), PLAIN_HOST, package))
    host.install_package(package)
    return host


def status(host: Host) -> str:
    return host.call("vswitchctl status").stdout


@pytest.mark.timeout(600)
def test_the_backup_of_the_timer_restores_a_lost_host(hosts: Hosts) -> None:
    host = install(hosts)
    host.write("/root/named.yaml", dhcp_example())
    host.run("vswitchctl apply /root/named.yaml --yes")
    assert "is not due yet" in host.run("vswitchctl doctor --json")
    backup = let_the_timer_back_up(host)
    assert "daily backup" not in status(host)

    host.run(f"mount -t tmpfs -o size=1m tmpfs {DAILY_BACKUPS}; systemctl start --no-block vswitchctl-backup")
    until(lambda: "Warning: daily backup" in status(host), "status reports the full disk")
    until(lambda: "auto-restart" in host.run("systemctl show -P SubState vswitchctl-backup"), "a retry waits")

    # The daemon reads the journal within the limits of its unit, and the command reads it without the daemon.
    for command in ("true", "systemctl stop vswitchctl"):
        host.run(f"{command}; rm -f /root/bundle.tar.gz; journalctl --sync")
        host.run(block("sh", "vswitchctl doctor --bundle"))
        bundle = Bundle(host.path("/root/bundle.tar.gz"))
        journal = bundle.files["hosts/hv1/logs/journal.log"]
        assert "INFO vswitchctl." in journal and "error: cannot write a backup" in journal, journal
        assert bundle.files["hosts/hv1/logs/ovs-vswitchd.log"] and bundle.files["hosts/hv1/flows.jsonl"]
    assert (
        json.loads(
            host.run("systemctl list-units --output=json 'vswitchctl-backup*' --state=active,activating")
        )
        == []
    )
    host.power_off()

    host = install(hosts)
    host.path(BACKUP).write_bytes(backup)
    host.run(block("sh", "vswitchctl db restore --yes"))
    until(lambda: host.succeeds(PING), "the restored network forwards")

    # An upgrade restarts the service, which starts a timer that the previous release did not have.
    host.run("systemctl stop vswitchctl-backup.timer; dpkg -i /var/tmp/vswitchctl_*.deb")
    host.wait_for_service()
    let_the_timer_back_up(host)
    host.run("apt-get remove -y vswitchctl")
    assert "backup" not in host.run(f"ls {DAILY_BACKUPS}/*.db >&2; systemctl list-timers 'vswitchctl*'")
    host.run("apt-get purge -y vswitchctl")
    assert host.run("find /etc /usr /var/lib /run -name '*vswitchctl*'") == ""
