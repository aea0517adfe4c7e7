"""The spellings that users know from other tools, files in place of names, and the help."""

import json
import re
import shlex
from typing import Any

import pytest
import typer.main
import yaml

from tests.support.api.command_line import CommandLine
from tests.support.api.served_api import Served, topology
from vswitchctl.cli.commands import FILES, OLDER_COMMANDS, SECTIONS
from vswitchctl.cli.common.context import Invocation
from vswitchctl.cli.main import app
from vswitchctl.cli.parsing.examples import EXAMPLES
from vswitchctl.cli.parsing.guesses import GROUPS, LISTING_COMMANDS, translate
from vswitchctl.cli.parsing.tasks import TASKS
from vswitchctl.errors import UserError
from vswitchctl.topology.similar_names import suggest_name

ROOT: Any = typer.main.get_command(app)


def parse(line: str) -> Any:
    """Return the context of the command that the line would run. Nothing is run."""
    context = ROOT.make_context("vswitchctl", shlex.split(line), obj=Invocation())
    while hasattr(context.command, "resolve_command"):
        arguments = [*context._protected_args, *context.args]
        name, command, rest = context.command.resolve_command(context, arguments)
        context = command.make_context(name, rest, parent=context)
    return context


@pytest.mark.parametrize(
    "line",
    [
        "trace a b --tcp 80 --tcp 443",
        "acl add db --tcp=80 --tcp 443",
        "flows --network a --network b",
        "migrate vm --to hv1 --to hv2",
        "--socket /a --socket /b status",
    ],
)
def test_two_values_of_a_single_option_are_refused(line: str) -> None:
    with pytest.raises(UserError, match="takes one value"):
        parse(line)


def test_an_option_may_be_repeated_if_no_value_is_lost() -> None:
    assert list(parse("flows --port a --port b --acl x --acl x").params["port"]) == ["a", "b"]
    assert parse("apply site.yaml --timeout 1 --timeout 2").params["timeout"] == 2
    parse("lab exec site hv1 ping --count 1 --count 2")


@pytest.mark.parametrize("line", sorted({line for lines in EXAMPLES.values() for line in lines}))
def test_each_example_parses(line: str) -> None:
    assert parse(line).command_path.split()[1] == line.split(maxsplit=1)[0]


@pytest.mark.parametrize("advice", TASKS.values())
def test_each_command_in_the_advice_on_a_task_parses(advice: str) -> None:
    for line in re.findall(r"vswitchctl ([^'|]+)", advice):
        parse(line)


def test_the_tables_match_the_commands() -> None:
    commands = {name: ROOT.get_command(None, name) for name in FILES}
    assert {name for name, command in commands.items() if hasattr(command, "commands")} == set(GROUPS)
    assert set(SECTIONS["Everyday commands"]) <= set(EXAMPLES)
    for words, lines in EXAMPLES.items():
        assert not words or all(f"{line} ".startswith(f"{words} ") for line in lines)
    for name, argument in LISTING_COMMANDS.items():
        arguments = [param.name for param in commands[name].params if param.param_type_name == "argument"]
        assert arguments == ([argument] if argument else [])


@pytest.mark.parametrize(
    ("typed", "meant"),
    [
        ("list networks", "show networks"),
        ("get vms -o json", "show vms -o json"),
        ("describe network web", "show network web"),
        ("network ls", "show networks"),
        ("topology show site", "show topologies site"),
        ("hosts", "show hosts"),
        ("acl ls", "acl list"),
        ("acl show web -o json", "show acls web -o json"),
        ("acl show site web", "acl show site web"),
        ("vm show web1", "show vms web1"),
        ("lab show site", "lab list site"),
        ("db list", "db status"),
        ("flows show br-a", "flows br-a"),
        ("events list", "events"),
        ("conns show web1 --flush", "conns show web1 --flush"),
        ("lab help exec", "help lab exec"),
        ("diff site.yaml", "plan site.yaml"),
    ],
)
def test_a_guess_that_reads_is_translated(typed: str, meant: str) -> None:
    assert translate(typed.split(), FILES) == meant.split()


@pytest.mark.parametrize(
    ("typed", "named"),
    [
        ("delete site --yes", "vswitchctl destroy NAME"),
        ("topology destroy site", "vswitchctl destroy site"),
        ("network delete web", "vswitchctl apply FILE"),
        ("acl delete site web", "vswitchctl acl remove"),
        ("lab destroy site", "vswitchctl lab down"),
        ("start", "vswitchctl up"),
        ("backup", "vswitchctl db backup FILE"),
        ("stop", "vswitchctl down"),
        ("logs", "vswitchctl events"),
        ("logs", "daemon.log"),
        ("traceroute a b", "vswitchctl trace"),
        ("pingall", "vswitchctl ping --all"),
        ("apply site.yaml --dry-run", "vswitchctl plan"),
        ("destroy site -auto-approve", "--yes"),
        ("destroy -f site.yaml", "vswitchctl destroy FILE"),
        ("status -o xml", "use -o json or -o yaml"),
        ("--json status -o yaml", "both JSON and YAML"),
        ("status --format", "use --format json"),
    ],
)
def test_any_other_guess_names_the_right_command(typed: str, named: str) -> None:
    with pytest.raises(UserError, match=named):
        parse(typed)


@pytest.mark.parametrize(
    "option", ["-o json", "-ojson", "-o=json", "--output json", "--output=json", "--format json", "-json"]
)
def test_each_spelling_of_json(option: str) -> None:
    for line in (f"status {option}", f"{option} status", f"flows {option} br-a", f"vm {option} list"):
        assert parse(line).params["json"] is True, line


def test_released_options_and_passed_arguments_keep_their_meaning() -> None:
    graph = parse("graph site -o json").params
    assert (str(graph["output"]), graph["json"]) == ("json", False)
    assert parse("flows --format ofctl").params["json"] is False
    assert parse("events -f").params["follow"] is True
    assert parse("events --entity -ojson").params["entity"] == "-ojson"
    assert parse("history -- -ojson").params["name"] == "-ojson"
    assert list(parse("lab exec site hv1 ps -o yaml -f x").params["command"]) == [
        "ps",
        "-o",
        "yaml",
        "-f",
        "x",
    ]
    assert str(parse("apply -f site.yaml").params["file"]) == "site.yaml"


def test_an_argument_that_is_not_utf8_is_refused(cli: CommandLine) -> None:
    for command in (["trace", "a"], ["destroy"], ["flows", "--port"]):
        assert cli.run(*command, "a\udcff").err.startswith("error: an argument is not valid UTF-8")


def test_help_is_a_command(cli: CommandLine) -> None:
    text = cli.run("help").out
    assert text == cli.run("--help").out
    assert text.index("Everyday commands:") < text.index("  init ") < text.index("  up ")
    assert "vswitchctl apply site.yaml" in text.partition("Examples:")[2]
    assert cli.run("help", "acl", "set").out == cli.run("acl", "set", "--help").out
    assert cli.run("lab", "help").out == cli.run("lab", "--help").out
    assert "No such command 'xyzzy'" in cli.run("help", "xyzzy").err


def test_the_main_help_leaves_out_the_older_commands(cli: CommandLine) -> None:
    def listed(*arguments: str) -> set[str]:
        return set(re.findall(r"^  ([a-z]+)  ", cli.run(*arguments).out, re.MULTILINE))

    assert listed("help", "--all") == set(FILES)
    assert set(FILES) - listed("--help") == OLDER_COMMANDS
    assert "vswitchctl help --all" in " ".join(cli.run("--help").out.split())


def test_the_help_states_a_range_in_words(cli: CommandLine) -> None:
    assert "[0 to 65535]" in " ".join(cli.run("help", "trace").out.split())
    assert "[at least 1]" in " ".join(cli.run("help", "history").out.split())


def test_a_file_stands_for_its_topology(cli: CommandLine, api: Served) -> None:
    file = cli.write_topology()
    assert "pair.yaml describes the topology 'pair', which is not applied" in cli.run("verify", file).err
    assert "there is no file 'gone.yaml'" in cli.run("destroy", "gone.yaml").err
    cli.run("apply", "--yes", file)
    program = "from vswitchctl.topology import TopologyBuilder\ntopology = TopologyBuilder('pair')\n"
    for path in (file, f"./{file}", cli.write("pair.py", program)):
        assert json.loads(cli.run("history", path, "--json").out)[0]["topology"] == "pair"
    assert "cannot read the name" in cli.run("destroy", "--yes", cli.write("bad.yaml", "nodes: {}\n")).err
    assert cli.run("destroy", "--yes", cli.write("bad.yaml", "name: pair\nnodes: [\n")).code == 0
    assert not api.service.topologies()
    assert "destroy" in cli.run("history", file).out


def test_a_name_overrides_a_file_and_the_word_list(cli: CommandLine, api: Served) -> None:
    cli.run("apply", "--yes", cli.write_topology())
    assert cli.run("history", "list").out.startswith("TOPOLOGY")
    for name in ("pair.yaml", "list"):
        assert cli.run("apply", "--yes", cli.write("other.yaml", f"name: {name}\n")).code == 0
        assert {one["topology"] for one in json.loads(cli.run("history", name, "--json").out)} == {name}
    assert cli.run("graph", "pair.yaml").out.startswith("pair.yaml")
    assert cli.run("destroy", "--yes", "pair.yaml").code == 0
    assert {view.name for view in api.service.topologies()} == {"pair", "list"}


def test_a_dry_run_of_an_acl_changes_nothing(cli: CommandLine, api: Served) -> None:
    cli.run("apply", "--yes", cli.write("pair.yaml", yaml.safe_dump(topology())))
    file = cli.write("web.yaml", "- {direction: in, action: allow, protocol: tcp, ports: [80]}\n")
    result = cli.run("acl", "set", "pair", "web", file, "--dry-run")
    assert "+ ACL web" in result.out and "web.yaml:1" in result.out
    assert not api.service.topology("pair").document.acls


def test_a_list_of_names_that_is_cut_off_says_so() -> None:
    names = [f"web{number}:eth0" for number in range(12)]
    assert suggest_name("zzz", names, "the endpoints are").endswith("web7:eth0 and 4 more")


@pytest.mark.parametrize(
    ("typed", "named"),
    [
        ("vm attach c1 vms", "virsh attach-interface c1 network vms"),
        ("vm detach c1 vms", "vm detach DOMAIN MAC"),
        ("vm detach c1", "vswitchctl vm detach web1 52:54:"),
        ("group add servers vm1", "members: [NETWORK/VM]"),
        ("vm forward vm1 8080:80", "forwards: ["),
        ("nat add --port-forward 8080:vm1:80", "forwards: ["),
        ("nat forward 8080 vm1:80", "forwards: ["),
        ("floating-ip add vm1", "floating: {"),
        ("vm limit vm1 10mbit", "'limit'; add 'qos: {slow: {max_rate"),
        ("node set vms --dns 192.0.2.53", "resolvers: ["),
        ("acl add vms allow --from web1 --to db1 --tcp 5432", "acl add ACL --from web1 --tcp 5432"),
        ("node set vm1 --rate 10mbit", "max_rate"),
        ("link set a b --delay 5ms", "emulate: {"),
        ("network set vms --mtu=9000", "mtu: BYTES"),
        ("vm set-ip vm1 10.1.0.5", "vm address VM ADDRESS"),
        ("acl block vm1 vm2", "acl add ACL"),
        ("acl add --from vm1 --to vm2 --tcp 22 --action drop", "--action deny"),
        ("trace vm1 vm2 --port 5432", "--tcp 5432"),
        ("migrate vm1 hv2", "--to hv2"),
        ("network create public --nat", "under 'networks'"),
        ("vm status vm1", "vswitchctl status VM"),
    ],
)
def test_a_guess_at_a_task_says_how_it_is_done(cli: CommandLine, typed: str, named: str) -> None:
    result = cli.run(*typed.split())
    assert result.code == 1 and named in result.err


def test_a_fixed_address_needs_the_network_only_if_there_is_a_choice(cli: CommandLine) -> None:
    text = "name: t\nnodes: {br0: {kind: bridge}}\nnetworks:\n  a: {subnets: 10.1.0.0/24, libvirt: true}\n"
    cli.run("apply", "--yes", cli.write("t.yaml", text))
    assert "~ network a: addresses" in cli.run("vm", "address", "vm1", "10.1.0.50", "--dry-run").out
    cli.run("apply", "--yes", cli.write("t.yaml", text + "  b: {subnets: 10.2.0.0/24, libvirt: true}\n"))
    assert "write a/vm1 or b/vm1" in cli.run("vm", "address", "vm1", "10.1.0.50").err


def test_a_bridge_stands_for_its_ports(cli: CommandLine) -> None:
    text = "name: t\nnodes: {br0: {kind: bridge}, br1: {kind: bridge}}\nlinks: [{ends: [br0, br1]}]\n"
    cli.run("apply", "--yes", cli.write("t.yaml", text))
    for name in ("br0", "t/br0"):
        ports = json.loads(cli.run("show", "ports", name, "--json").out)
        assert [port["bridge"] for port in ports] == ["br0"]


def test_the_address_of_a_host_port_is_listed_under_that_kind(cli: CommandLine) -> None:
    text = """
name: t
networks: {a: {subnets: 10.1.0.0/24, dhcp: true}}
nodes:
  br0: {kind: bridge}
  host: {kind: host-port, bridge: br0, interfaces: {host0: {network: a, ip: 10.1.0.9/24}}}
"""
    applied = cli.run("apply", "--yes", cli.write("t.yaml", text))
    assert applied.code == 0, applied.err
    for noun in ("leases", "addresses"):
        assert "host-port" in cli.run("show", noun, "a").out
    (lease,) = json.loads(cli.run("show", "leases", "a", "--json").out)
    assert (lease["kind"], lease["node_kind"]) == ("namespace", "host-port")
