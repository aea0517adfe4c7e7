"""The recording rules count what lies within 30 days, in series that begin and end at any time."""

import json

import pytest

from tests.support.alerts import CONFIGURATION, tool
from tests.support.commands import run

DAILY_VALUES = {
    'instance="hv1",started="1"': "100+100x9 _x30",  # It ends with 1000, and had 600 on day 5.
    'instance="hv2",started="2"': "_x9 70 80 90 _x28",  # Its first sample counts too.
    'instance="hv1",started="3"': "_x20 5 _ _ 8 _x16",  # A gap in the scrapes counts nothing again.
    'instance="hv3",started="0"': "999 _x39",  # It has ended before the month.
    'instance="192.0.2.4:9100",started="5"': "2000+10x9 _x30",  # It had 2050 on day 5.
    'instance="hv4",job="hosts",started="5"': "_x10 2100 2110 _x28",  # Its scrape target was renamed.
}
TOTAL = (1000 - 600) + 90 + 8 + (2110 - 2050)


@pytest.mark.full  # It needs promtool.
def test_a_month_is_added_up_over_hosts_and_series(tmp_path):
    labels = 'tenant="red",tenant_id="first",direction="in"'
    successor = labels.replace("first", "second")  # The tenant was deleted, and its name is used again.
    test = {"interval": "1d", "input_series": [], "promql_expr_test": []}
    for name in ("bytes", "outside_bytes"):
        for own, values in DAILY_VALUES.items():
            series = f'vswitchctl_interface_{name}_total{{{labels},node="db",{own}}}'
            test["input_series"].append({"series": series, "values": values})
        series = f'vswitchctl_interface_{name}_total{{{successor},node="db",started="4"}}'
        test["input_series"].append({"series": series, "values": "_x30 7x9"})
        expected = [{"labels": f"{{{labels}}}", "value": TOTAL}, {"labels": f"{{{successor}}}", "value": 7}]
        query = f"tenant:vswitchctl_{name}:30d + 0"
        test["promql_expr_test"].append({"expr": query, "eval_time": "35d", "exp_samples": expected})
    rules = [str(CONFIGURATION / "vswitchctl.usage.yml")]
    file = tmp_path / "test.yml"
    file.write_text(json.dumps({"rule_files": rules, "evaluation_interval": "1d", "tests": [test]}))
    run(tool("promtool"), "test", "rules", str(file))
