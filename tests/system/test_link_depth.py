"""Real packets cross exactly as many patch links in a row as validation allows."""

from pathlib import Path

import pytest
import yaml

from tests.support.daemon.stack import Stack
from tests.support.samples.bridge_rows import bridge_row
from tests.support.traffic.pings import pings, until_pinged
from vswitchctl.model.datapath_limits import DEPTH

NEAR, FAR = "10.1.0.2", "10.1.0.3"


@pytest.mark.parametrize(("links", "parallel"), [(64, 1), (32, 2)])
def test_a_row_that_is_too_long_is_explained(stack: Stack, tmp_path: Path, links: int, parallel: int) -> None:
    file = tmp_path / "row.yaml"
    data = bridge_row(links, parallel=parallel)
    file.write_text(yaml.safe_dump(data))
    stack.apply(file)
    until_pinged("first", NEAR, "the longest allowed path works")
    assert not pings("first", FAR)
    assert DEPTH.reason in stack.json("trace", "first", "far", code=2)["sentence"]
    if parallel == 1:  # With equal paths, `verify` would need many long traces.
        assert DEPTH.reason in " ".join(stack.call("verify", "row").stderr.split())

    middle = len(data["links"]) // 2
    for link in data["links"][middle : middle + parallel]:
        link["kind"] = "veth"
    file.write_text(yaml.safe_dump(data))
    stack.apply(file)
    until_pinged("first", FAR, "the remedy works")
