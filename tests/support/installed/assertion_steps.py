"""The step of the site test that protects the VMs with assertions."""

from typing import Any

import yaml

from tests.support.installed.changed_file import ORIGINAL_FILE, changed_file
from tests.support.installed.site import FLOATING_IP, Site, assert_only_echo_is_allowed, fetch_vm_name

VMS = {"portgroup": "web/default"}
ASSERTIONS = {
    "never": [{"from": "203.0.113.0/24", "to": VMS, "except": {"protocol": "tcp", "ports": 7}}],
    "always": [{"from": {"network": "db"}, "to": VMS, "protocol": "tcp", "ports": 80}],
}
OPEN_RULE = {"direction": "in", "action": "allow", "protocol": "tcp", "ports": 80}


def state_what_must_never_happen(site: Site) -> None:
    """Follow docs/how-to/assert-reachability.md. The refused rule does what the error says it would."""
    rules = yaml.safe_load(site.hv2.path(ORIGINAL_FILE).read_text())["acls"]["web"]
    site.hv3.write("/root/open.yaml", yaml.safe_dump([*rules, OPEN_RULE]))
    with changed_file(site, lambda file: file.update(expect=ASSERTIONS)):
        assert site.hv1.run("vswitchctl verify shop").count("assertion holds: ") == 2
        refused = site.hv3.call("vswitchctl acl set shop web /root/open.yaml")
        assert refused.returncode == 1 and "expect.never[0]" in refused.stderr, refused
        assert_only_echo_is_allowed(site.outside, FLOATING_IP)
        for vm, address in site.leases.items():
            assert fetch_vm_name(site.database, address) == vm.name
        plan = site.hv2.call(f"vswitchctl plan {ORIGINAL_FILE}")
        assert plan.returncode == 2 and "- assertion never from 203.0.113.0/24" in plan.stdout, plan
    with changed_file(site, _open_the_web_server):
        assert fetch_vm_name(site.outside, FLOATING_IP) == "web1"
    assert_only_echo_is_allowed(site.outside, FLOATING_IP)


def _open_the_web_server(file: dict[str, Any]) -> None:
    file["acls"]["web"].append(OPEN_RULE)
