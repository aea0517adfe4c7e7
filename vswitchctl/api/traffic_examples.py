"""Examples of the traffic views for the OpenAPI document."""

from __future__ import annotations

from typing import Final

from vswitchctl.model.views.traffic import HostTraffic, ObservedTraffic, ReachabilityView
from vswitchctl.model.views.verify import CellView, EndpointsView, TrafficView

TRAFFIC_EXAMPLES: Final = (
    HostTraffic(
        host="hv1",
        traffic=(
            ObservedTraffic(
                topology="web", tenant="red", source="client:eth0", source_address="10.1.0.21",
                to="web1:eth0", to_address="10.1.0.11", protocol="tcp", port=443, verdict="allowed",
                interface="web1:eth0", direction="in", acl="web", rule=1, line="web.yaml:19", count=3,
            ),
        ),
    ),
    ReachabilityView(
        topology="web", generation=1, traffic=(TrafficView(name="tcp 22", version=4, protocol=6, port=22),),
        groups=(
            EndpointsView(members=("web1:eth0", "web2:eth0"), tenant="red", network="red-web", acls=("web",)),
        ),
        cells=(
            CellView(
                source=0, to=0, pairs=2, reaches=(False,), why=("no-rule",),
                reasons=("no inbound rule allows the packet",), sources=("web.yaml:10",),
            ),
        ),
    ),
)  # fmt: skip
