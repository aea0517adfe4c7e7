"""Documents that are no lab files are recognised, whatever types their sections have."""

import json
from typing import Any

import pytest

from vswitchctl.topology import load_text


@pytest.mark.parametrize("section", ["nodes", "links"])
@pytest.mark.parametrize("value", [1.0, True, "r1", None, []])
def test_a_section_of_no_use_is_a_finding(section: str, value: Any) -> None:
    document = load_text(json.dumps({section: value}), "json")
    assert all("was written for the program" not in finding.message for finding in document.findings)
    assert document.findings
