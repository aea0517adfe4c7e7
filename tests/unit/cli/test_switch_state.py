"""macs, conns, meters and doctor, over HTTP and on the command line: asked, shown, and within 80 columns."""

import json
from collections.abc import Iterator

import pytest

from tests.support.api.command_line import CommandLine, plain
from tests.support.api.served_api import Served, served_api
from vswitchctl.model.views.connections import (
    ConnectionQuery,
    ConnectionView,
    EndsView,
    MacQuery,
    MacView,
    MeterView,
    QueueView,
)
from vswitchctl.model.views.doctor import FindingView

MAC = MacView(
    topology="t",
    tenant="red",
    network="red-web",
    mac="02:00:00:00:00:01",
    kind="learned",
    bridge="br-a",
    port="lan0",
    device="lan0-1",
    ofport=3,
    entity="links/br-a--lan0",
    age=12.3,
    ageing=300,
)
GATEWAY = MacView(
    topology="t",
    tenant="red",
    network="red-web",
    mac="02:00:00:00:00:02",
    kind="declared",
    bridge="",
    port="gateway",
    entity="networks/red-web",
    ip=("10.1.0.1", "fd00:1::1"),
)


def connection(source: str, **changed: object) -> ConnectionView:
    fields = {
        "topology": "t",
        "tenant": "red",
        "network": "red-web",
        "entity": "interfaces/web:eth0",
        "interface": "web:eth0",
        "direction": "in",
        "protocol": "tcp",
        "state": "ESTABLISHED",
        "timeout": 86399,
        "zone": 1,
        "mark": 0,
        "acls": ("web", "common"),
        "original": EndsView(source=source, destination="10.1.0.11", source_port=40000, destination_port=80),
        "reply": EndsView(source="10.1.0.11", destination=source, source_port=80, destination_port=40000),
        **changed,
    }
    return ConnectionView.model_validate(fields)


METER = MeterView(
    bridge="br-fast",
    id=65536,
    topology="limits",
    entity="interfaces/server:eth0",
    direction="out",
    limits="rate",
    unit="kbps",
    rate=20000,
    burst=5000,
    packets=100,
    bytes=150000,
    dropped_packets=7,
    dropped_bytes=10500,
    flows=1,
    age=3.5,
    config="kbps,...",
    source="limits.yaml:14",
)
QUEUE = QueueView(
    bridge="br-fast",
    port="eth7",
    qos="linux-htb",
    foreign=True,
    queue=3,
    config={"max-rate": "1000000"},
    packets=10,
    bytes=640,
)
ERROR = FindingView(
    area="files",
    check="permissions",
    level="error",
    remedy="chmod 0600 /run/vswitchctl/api.sock",
    found="others may write socket /run/vswitchctl/api.sock (mode 0666)",
)
FINE = FindingView(area="kernel", check="clock", level="ok", found="2026-01-31 12:00:00Z")


@pytest.fixture
def api() -> Iterator[Served]:
    with served_api() as served:
        served.service.mac_views = (MAC, GATEWAY)
        served.service.connection_views = (
            connection("10.1.0.21"),
            connection("fd00:1::21", direction="", mark=1, denied=True),
        )
        served.service.meter_views = (METER,)
        served.service.queue_views = (QUEUE,)
        yield served


def test_macs_are_asked_for_by_every_condition(cli: CommandLine, api: Served) -> None:
    result = cli.run(
        "macs",
        MAC.mac,
        "--topology",
        "t",
        "--tenant",
        "red",
        "--network",
        "red-web",
        "--bridge",
        "br-a",
        "--kind",
        "learned",
        "--json",
    )
    assert [MacView.model_validate(view) for view in json.loads(result.out)] == [MAC, GATEWAY]
    assert api.service.asked == [MacQuery("t", "red", "red-web", "br-a", MAC.mac, "learned")]
    rows = cli.run("macs").out.splitlines()
    assert rows[1].split() == ["red-web", MAC.mac, "learned", "br-a", "lan0", "12", "s"]
    assert rows[2].split()[2:] == ["declared", "(every)", "gateway", "10.1.0.1", "fd00:1::1"]


def test_a_translated_connection_has_what_its_other_side_sees(cli: CommandLine, api: Served) -> None:
    """By source NAT, and by a port forward to another port."""
    out = EndsView(source="10.1.0.11", destination="203.0.113.1", source_port=5000, destination_port=443)
    into = EndsView(
        source="203.0.113.1", destination="198.51.100.10", source_port=6000, destination_port=8080
    )
    seen = EndsView(source="203.0.113.1", destination="198.51.100.10", source_port=443, destination_port=1024)
    inside = EndsView(source="10.1.0.11", destination="203.0.113.1", source_port=80, destination_port=6000)
    api.service.connection_views = (
        connection("", original=out, reply=seen, router="red"),
        connection("", original=into, reply=inside, router="red"),
    )
    rows = cli.run("conns").out
    assert "tcp 10.1.0.11:5000 > 203.0.113.1:443 as 198.51.100.10:1024" in rows
    assert "tcp 203.0.113.1:6000 > 198.51.100.10:8080 to 10.1.0.11:80" in rows


def test_connections_are_shown_in_a_line_each(cli: CommandLine, api: Served) -> None:
    rows = [line.split() for line in cli.run("conns").out.splitlines()]
    line = "web:eth0 ← tcp 10.1.0.21:40000 > 10.1.0.11:80 established 86399 s web + common"
    assert " ".join(rows[1]) == line
    assert rows[2][:4] == ["web:eth0", "tcp", "[fd00:1::21]:40000", ">"] and "denied" in rows[2]
    cli.run(
        "conns",
        "web",
        "--topology",
        "t",
        "--tenant",
        "red",
        "--network",
        "n",
        "--protocol",
        "tcp",
        "--address",
        "10.1.0.0/24",
        "--port",
        "80",
        "--state",
        "established",
    )
    assert api.service.asked[-1] == ConnectionQuery(
        "t", "red", "n", "web", "tcp", "10.1.0.0/24", 80, "established"
    )


def test_connections_end_after_a_question_and_only_where_some_are_chosen(
    cli: CommandLine, api: Served
) -> None:
    def flushed() -> list[object]:
        return [asked for asked in api.service.asked if isinstance(asked, tuple)]

    refused = cli.run("conns", "--flush", "--yes")
    assert (
        refused.code == 1 and "--flush needs a filter that selects the connections to delete" in refused.err
    )
    assert cli.run("conns", "web", "--flush", stdin="n\n").code == 0
    assert (
        "cannot ask for confirmation when --json is given" in cli.run("conns", "web", "--flush", "--json").err
    )
    assert flushed() == []
    said = cli.run("conns", "web", "--flush", stdin="y\n")
    assert "Delete 2 connections?" in said.err and said.out.endswith("1 connection deleted\n")
    assert "1 connection could not be deleted: they are of ICMPv6" in said.err
    done = cli.run("conns", "web", "--flush", "--yes", "--json")
    assert json.loads(done.out) == {"flushed": 1, "left": 1, "reason": "they are of ICMPv6"}
    assert flushed() == [("flush", ConnectionQuery(interface="web"))] * 2


def test_meters_and_queues(cli: CommandLine) -> None:
    row = cli.run("meters").out.splitlines()[1]
    assert row.split("  ")[2:5] == ["server:eth0", "rate out: 20000 kbit/s", "5000 kbit"]
    assert row.endswith("limits.yaml:14")
    assert cli.run("meters", "--queues").out.splitlines()[1].split() == [
        "br-fast",
        "eth7",
        "linux-htb",
        "3",
        "max-rate=1000000",
        "10",
        "640",
        "foreign",
    ]
    assert cli.run("meters", "br-x").err == "no meters\n"
    assert json.loads(cli.run("meters", "--queues", "--json").out)[0]["foreign"] is True


def test_what_is_in_order_is_counted_and_an_error_is_the_exit_code(cli: CommandLine, api: Served) -> None:
    api.service.findings = (FINE,)
    assert (cli.run("doctor").out, cli.run("doctor").code) == ("1 check: all is well\n", 0)
    assert "2026-01-31" in cli.run("doctor", "--all").out
    api.service.findings = (ERROR, FINE)
    result = cli.run("doctor")
    assert result.code == 1 and result.out.splitlines()[-1] == "2 checks: 1 error"
    assert "→ chmod 0600 /run/vswitchctl/api.sock" in result.out and "2026-01-31" not in result.out
    findings = [FindingView.model_validate(view) for view in json.loads(cli.run("doctor", "--json").out)]
    assert findings == [finding.model_copy(update={"host": "hv1"}) for finding in (ERROR, FINE)]


@pytest.mark.parametrize("command", ["macs", "conns", "meters", "meters --queues", "doctor --all"])
def test_a_table_fits_the_terminal(cli: CommandLine, api: Served, command: str) -> None:
    api.service.findings = (ERROR, FINE)
    shown = plain(cli.on_terminal(*command.split(), columns=80).out)
    assert max(map(len, shown.splitlines())) <= 80


def test_what_no_query_is_is_refused(api: Served) -> None:
    for path in ("/connections?port=70000", "/connections?port=x", "/macs?kind=guessed"):
        assert api.http.get(path).status_code == 422
