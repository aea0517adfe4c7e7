"""Reads the history of migrations from a host of the lab."""

import json

from tests.support.migration.guests import GuestLab
from vswitchctl.model.views.migrations import MigrationView


def recorded(hosts: GuestLab) -> list[MigrationView]:
    """What a host that has no part in it tells, the latest first."""
    found = json.loads(hosts.run("hv3", "vswitchctl", "migrations", "--json"))
    return [MigrationView.model_validate(one) for one in found]
