"""A plan lists only as many flows of a host as the daemon has memory for."""

import pytest

from vswitchctl.changes.host_changes import _refuse_long_listing
from vswitchctl.errors import UserError
from vswitchctl.model.views.plan import FlowCount


def test_the_limit_counts_every_change_of_all_bridges() -> None:
    counts = [FlowCount(bridge=name, add=30_000, change=10_000, remove=10_000) for name in ("a", "b")]
    _refuse_long_listing(counts)
    with pytest.raises(UserError, match="100,001 or more flows"):
        _refuse_long_listing([*counts, FlowCount(bridge="c", add=0, change=0, remove=1)])
