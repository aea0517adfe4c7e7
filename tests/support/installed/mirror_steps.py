"""The step of the site test that mirrors traffic, as in docs/how-to/capture-packets.md."""

from typing import Any

import yaml

from tests.support.installed.changed_file import CHANGED_FILE, changed_file
from tests.support.installed.site import Site, fetch_vm_name
from tests.support.scenarios.mirrors import recording
from tests.support.waiting import until


def mirror_the_database(document: dict[str, Any]) -> None:
    document["networks"]["span"] = {}
    document["nodes"]["ids"] = {
        "kind": "namespace",
        "bridge": "br-hv3",
        "interfaces": {"eth0": {"network": "span"}},
    }
    document["nodes"]["pg"]["interfaces"]["eth0"]["mirror"] = {"to": "ids:eth0"}


def mirror_to_a_sensor(site: Site) -> None:
    """A sensor sees a request of `pg` to a VM, and the reply. A sensor beyond the VLAN trunk is refused."""
    with changed_file(site, mirror_the_database), recording(site.hv3.path("/run/netns/ids")) as (sensor,):

        def sees_both_directions() -> bool:
            assert fetch_vm_name(site.database, site.leases[site.web1]) == "web1"
            copied = b"".join(sensor.frames())
            return b"GET / HTTP/1.0" in copied and b"web1" in copied

        until(sees_both_directions, "the sensor receives the request and the reply")

    document = yaml.safe_load(site.hv2.path(CHANGED_FILE).read_text())
    document["nodes"]["ids"]["bridge"] = "br-hv1"
    site.hv2.write(CHANGED_FILE, yaml.safe_dump(document, sort_keys=False))
    refusal = site.hv2.call(f"vswitchctl validate {CHANGED_FILE}")
    assert refusal.returncode != 0 and "'kind: overlay'" in refusal.stdout + refusal.stderr
