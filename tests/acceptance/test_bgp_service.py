"""The systemd settings of docs/how-to/route-between-networks.md start BIRD when the host boots."""

from tests.support.documents import block
from tests.support.installed.checkout import native_release
from tests.support.installed.hosts import Hosts
from tests.support.installed.packages import prepared_package
from tests.support.installed.roots import HYPERVISOR, prepared_root
from tests.support.scenarios import bgp
from tests.support.scenarios.manual_networks import bgp_example
from tests.support.waiting import until


def test_the_routes_survive_a_restart_and_return_after_a_reboot(hosts: Hosts) -> None:
    package = prepared_package()
    root = prepared_root(native_release(), HYPERVISOR, package)
    apply = "cd /root; " + block("sh", "vswitchctl apply announced.yaml")
    with bgp.rack_namespace() as plug_cables:
        host = hosts.boot("hv1", root, lambda host: plug_cables(host.pid))
        host.install_package(package)
        host.write("/root/announced.yaml", bgp_example())
        host.run(apply)
        with bgp.running_bird(bgp.RACK, bgp.RACK_CONFIGURATION):
            host.path("/etc/bird/bird.conf").write_text(bgp.SITE_CONFIGURATION)
            host.run(bgp.SERVICE_COMMANDS)
            bgp.check_learned_routes(host.path("/run/netns"))
            host.run("systemctl stop vswitchctl")
            assert host.run(bgp.SHOW_SESSIONS).count("Established") == 2

            host.reboot()
            bgp.check_learned_routes(host.path("/run/netns"))

            # In a cluster, the namespace can appear long after systemd has first tried to start BIRD.
            host.run(
                "systemctl stop bird; vswitchctl destroy announced --yes; systemctl start --no-block bird"
            )
            until(
                lambda: host.run("systemctl show -P SubState bird") == "auto-restart\n", "BIRD cannot start"
            )
            assert bgp.learned_routes() == []
            host.run(apply)
            bgp.check_learned_routes(host.path("/run/netns"))
