"""The declared limits of the datapaths, and their table in the reference."""

from pathlib import Path

import pytest

from vswitchctl.model import datapath_limits
from vswitchctl.model.datapath_limits import DEPTH, LIMITS, SCTP_PORTS, Limit

PAGE = Path(__file__).parents[3] / "docs/reference/datapaths.md"


def test_the_reference_lists_exactly_the_declared_limits() -> None:
    _, _, section = PAGE.read_text().partition("| Limit | Remedy |\n| --- | --- |\n")
    table, _, _ = section.partition("\n\n")
    rows = table.replace("`", "'").lower().splitlines()
    assert rows == [f"| {limit.reason}. | {limit.remedy}. |".lower() for limit in LIMITS]
    assert set(LIMITS) == {value for value in vars(datapath_limits).values() if isinstance(value, Limit)}


@pytest.mark.parametrize(
    ("limit", "datapath", "version", "applies"),
    [
        (SCTP_PORTS, "netdev", "3.1.0", True),
        (SCTP_PORTS, "netdev", "", True),
        (SCTP_PORTS, "netdev", "3.1.3", False),
        (SCTP_PORTS, "netdev", "3.10.0", False),
        (SCTP_PORTS, "system", "3.1.0", False),
        (DEPTH, "system", "4.0.0", True),
    ],
)
def test_a_limit_depends_on_datapath_and_release(
    limit: Limit, datapath: str, version: str, applies: bool
) -> None:
    assert limit.applies(datapath, version) == applies
