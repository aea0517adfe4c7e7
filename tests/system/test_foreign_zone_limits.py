"""Tenants keep their connection limits beside one that another program has stored in Open vSwitch's database.

Releases before 3.3 have no limits in their database, so there the foreign zone has only a row.
"""

import re

import pytest

from tests.support.daemon.appctl import appctl
from tests.support.daemon.sharing import fresh_stack
from tests.support.scenarios.shared_table import TENANTS
from tests.support.waiting import until
from vswitchctl.model.document.releases import parse_version

pytestmark = pytest.mark.userspace_only

stack = fresh_stack

FOREIGN_ZONE = 65000


def own_limits(stack):
    listed = re.findall(r"zone=(\d+),limit=([1-9]\d*)", appctl(stack, "dpctl/ct-get-limits"))
    return {int(zone): int(limit) for zone, limit in listed if int(zone) != FOREIGN_ZONE}


def warnings(stack):
    details = stack.json("status")["warning_details"]
    return [one["message"] for one in details if one["code"] == "connection-limits"]


def test_the_limits_are_set_and_removed_beside_a_foreign_one(stack, tmp_path):
    has_column = parse_version(stack.vsctl("get", "Open_vSwitch", ".", "ovs_version")) >= parse_version("3.3")

    def add_foreign_zone(zone):
        row = "create", "CT_Zone", "limit=1000" if has_column else "external_ids:owner=other"
        stack.vsctl("--id=@zone", *row, "--", "set", "Datapath", datapath, f"ct_zones:{zone}=@zone")

    def count_rows():
        return stack.vsctl("list", "CT_Zone").count("_uuid")

    file = tmp_path / "t.yaml"
    file.write_text(TENANTS)
    creation = "--id=@row", "create", "Datapath", "datapath_version=0"
    datapath = stack.vsctl(*creation, "--", "set", "Open_vSwitch", ".", "datapaths:netdev=@row")
    stack.vsctl("add-br", "other", "--", "set", "Bridge", "other", "datapath_type=netdev")
    add_foreign_zone(FOREIGN_ZONE)
    stack.apply(file)
    until(lambda: len(own_limits(stack)) == 2, "both tenants have a limit")
    assert not warnings(stack)

    stack.cli("destroy", "shared-table", "--yes")
    until(lambda: count_rows() == 1, "only the foreign row is left")

    if has_column:
        assert not own_limits(stack)
        stack.apply(file)
        limits = until(lambda: len(found := own_limits(stack)) == 2 and found, "the limits are back")
        add_foreign_zone(min(limits))
        (warning,) = until(lambda: warnings(stack), "status warns of the zone that another program has taken")
        assert f"another program has configured conntrack zone {min(limits)}" in warning
    stack.vsctl("del-br", "other")
