"""The step of the site test that derives an ACL rule from recorded traffic."""

import yaml

from tests.support.installed.changed_file import changed_file
from tests.support.installed.site import FLOATING_IP, Site, assert_only_echo_is_allowed, fetch_vm_name


def derive_a_rule_in_audit_mode(site: Site) -> None:
    """Follow docs/how-to/derive-acl-rules.md. The original ACL closes the web server to the outside."""
    with changed_file(site, lambda file: file["networks"]["web"]["portgroups"]["default"].update(audit=True)):
        assert fetch_vm_name(site.outside, FLOATING_IP) == "web1"
        suggested = site.hv3.run("vswitchctl acl suggest web/web1 2>/dev/null")
        assert "protocol: tcp, ports: [80]}  # new" in suggested, suggested
    with changed_file(site, lambda file: file.update(yaml.safe_load(suggested))):
        assert fetch_vm_name(site.outside, FLOATING_IP) == "web1"
    assert_only_echo_is_allowed(site.outside, FLOATING_IP)
