"""The faults that strike during a round of operations. Two faults of one round strike different hosts."""

from tests.support.soak.documents import HOSTS, MEMBERS
from tests.support.soak.hosts import Host
from tests.support.soak.site import Site
from tests.support.soak.steps import fault


def _victim(site: Site, names=HOSTS) -> Host:
    return site.rng.choice(site.unharmed(names))


def _cut_path(site: Site, network: str) -> None:
    host, peer = site.rng.sample(site.unharmed(), 2)
    site.break_host(host, network, peer=peer)


@fault()
def kill_daemon(site):
    site.break_host(_victim(site), "kill", "daemon")


@fault()
def stop_daemon(site):
    site.break_host(_victim(site), "stop", "daemon")


@fault()
def kill_database(site):
    site.break_host(_victim(site, MEMBERS), "kill", "db")


@fault()
def stop_database(site):
    site.break_host(_victim(site, MEMBERS), "stop", "db")


@fault()
def kill_switch(site):
    site.break_host(_victim(site), "kill", "ovs")


@fault()
def stop_switch(site):
    site.break_host(_victim(site), "stop", "ovs")


@fault()
def kill_switch_database(site):
    site.break_host(_victim(site), "kill", "ovsdb")


@fault()
def kill_libvirt(site):
    site.break_host(_victim(site), "kill", "libvirt")


@fault()
def cut_management(site):
    site.break_host(_victim(site), "mgmt")


@fault()
def cut_management_path(site):
    _cut_path(site, "mgmt")


@fault()
def cut_underlay(site):
    site.break_host(_victim(site), "link")


@fault()
def cut_underlay_path(site):
    _cut_path(site, "link")


@fault()
def cut_uplink(site):
    site.break_host(_victim(site), "uplink")


@fault()
def cut_power(site):
    site.break_host(_victim(site), "host")
