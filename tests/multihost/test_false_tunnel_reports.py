"""The commands name a host whose report of a failed tunnel is false."""

import json

from tests.support.migration.guests import INTENT
from tests.support.waiting import until


def report_as_hv3(lab, a, b):
    lab.ok("fail", "daemon", "hv3")  # The daemon would withdraw the report.
    row = {"host": "hv3", "topology": "three-hosts", "a": a, "b": b}
    insertion = ["vswitchctl", {"op": "insert", "table": "Failed_Tunnel", "row": row}]
    assert "error" not in lab.run("hv1", "ovsdb-client", "transact", f"unix:{INTENT}", json.dumps(insertion))


def test_doctor_lists_a_report_about_the_tunnel_of_two_other_hosts(healed):
    warning = "host hv3 reports that the tunnel between br-1 and br-2 has failed"
    report_as_hv3(healed, "br-1", "br-2")
    until(lambda: warning in healed.output("hv1", "vswitchctl", "doctor", "--json"), "doctor warns")
    healed.ok("heal")
    until(lambda: warning not in healed.output("hv1", "vswitchctl", "doctor", "--json"), "the report is gone")


def test_a_working_tunnel_that_traffic_avoids_is_degraded(healed):
    def tunnel():
        views = healed.api("hv1", "/health?host=.")
        return next(view for view in views if (view["kind"], view["name"]) == ("tunnel", "hv3"))

    report_as_hv3(healed, "br-1", "br-3")
    until(lambda: tunnel()["health"] == "degraded", "hv1 reports the detour")
    assert "takes a detour" in tunnel()["reason"]
    healed.ok("heal")
    until(lambda: tunnel()["health"] == "ok", "the report is gone")
