"""The options and the steps of `acl add`."""

from typing import Annotated, Any, Literal

import typer
lazy from pydantic import ValidationError

from vswitchctl.cli.apply import TIMEOUT, finish
from vswitchctl.cli.common import complete, context
from vswitchctl.cli.common.complete import TopologyArgument
from vswitchctl.cli.common.context import AcceptOption, JsonOption, TimeoutOption, WaitOption, YesOption
from vswitchctl.cli.common.output import note_line, print_text, require_consent, warning_line
from vswitchctl.cli.common.policy_plan import plan_policy_change, read_current
from vswitchctl.cli.node import DryRunOption, exit_with_plan
from vswitchctl.cli.plan import VerboseOption, accept_harms, announce_interruptions, show_plan
from vswitchctl.errors import UserError
from vswitchctl.model.ip_protocols import SCTP
from vswitchctl.shell_words import shell_command, shell_word
lazy from vswitchctl.cli.acl_add.peers import find_peer
lazy from vswitchctl.cli.acl_add.placement import insert_rule
lazy from vswitchctl.features.acl.checks_denials import deny_only_a_part
lazy from vswitchctl.features.acl.rule_words import rule_words
lazy from vswitchctl.model.document.acl import Rule
lazy from vswitchctl.model.document.topology import Topology
lazy from vswitchctl.topology.checks.subject import Subject


def _ports_option(protocol: str) -> Any:
    return typer.Option(metavar="PORTS", help=f"Match these {protocol} ports, such as 80,443,8000-8100.")


def add(
    ctx: typer.Context,
    topology: TopologyArgument,
    name: Annotated[
        str, typer.Argument(metavar="ACL", help="The name of an existing ACL.", autocompletion=complete.acls)
    ],
    source: Annotated[
        str | None,
        typer.Option(
            "--from",
            metavar="PEER",
            help=(
                "Add an inbound rule for this source: 'any', 'outside', an IP address, a subnet, or the name "
                "of a network, group, port group, node, interface or VM. You can state the kind, as in "
                "group=web. If an object is named 'outside', write outside=true for the outside."
            ),
        ),
    ] = None,
    to: Annotated[
        str | None,
        typer.Option(
            "--to",
            metavar="PEER",
            help="Add an outbound rule for this destination: a peer as in --from, or dns=NAME.",
        ),
    ] = None,
    tcp: Annotated[str | None, _ports_option("TCP")] = None,
    udp: Annotated[str | None, _ports_option("UDP")] = None,
    sctp: Annotated[str | None, _ports_option("SCTP")] = None,
    icmp: Annotated[bool, typer.Option("--icmp", help="Match ICMP for IPv4.")] = False,
    protocol: Annotated[
        str | None,
        typer.Option(
            "--protocol",
            metavar="PROTOCOL",
            help="Match all packets of a protocol, such as icmpv6 or 47. Default: any protocol.",
        ),
    ] = None,
    action: Annotated[
        Literal["allow", "deny", "reject"], typer.Option(help="What happens to the matching packets.")
    ] = "allow",
    position: Annotated[
        int | None,
        typer.Option(metavar="NUMBER", help="The number that the new rule gets. The first rule is number 1."),
    ] = None,
    log: Annotated[bool, typer.Option("--log", help="Log the matching packets.")] = False,
    description: Annotated[str, typer.Option(metavar="TEXT", help="A comment on the rule.")] = "",
    dry_run: DryRunOption = False,
    accept: AcceptOption = None,
    yes: YesOption = False,
    wait: WaitOption = True,
    timeout: TimeoutOption = TIMEOUT,
    verbose: VerboseOption = False,
    json: JsonOption = False,
) -> None:
    """Add one rule to an ACL.

    A rule that allows traffic is added last, but before a final rule for all traffic. A rule that denies or
    rejects traffic is added first. The command refuses a rule that earlier rules would make ineffective, and
    it asks before it adds the first rule of a direction.
    """
    if source is not None and to is not None:
        raise UserError(
            "a rule has either --from or --to, because its other end is every interface with the ACL",
            f"find the ACL of {to} with 'vswitchctl show interfaces', and use: vswitchctl acl add ACL "
            f"--from {shell_word(source)} --tcp {shell_word(tcp or 'PORTS')} --action allow|deny",
        )
    if source is None and to is None:
        raise UserError(
            "the rule needs either --from or --to",
            "use --from for an inbound rule, such as --from any, or --to for an outbound rule",
        )
    fields = {"action": action, "log": log, "description": description}
    fields |= _service({"tcp": tcp, "udp": udp, "sctp": sctp}, icmp, protocol)
    if to is None:
        direction = "in"
        peer_key = "from"
        peer_text = source or ""
    else:
        direction = "out"
        peer_key = "to"
        peer_text = to
    with context.client(ctx) as client:
        generation, stored = read_current(client, topology)
        peer = find_peer(client, stored.topology, peer_text)
        rule = _build_rule({**fields, "direction": direction, peer_key: peer})
        change, number = insert_rule(stored, name, rule, position)
        _refuse_lone_denial(change.applied(stored.topology), name, rule)
        is_first_of_direction = all(other.direction != direction for other in stored.topology.acls[name])
        if is_first_of_direction:
            traffic = f"{direction}bound"
            warning_line(
                f"ACL {name} has no {traffic} rule yet. An interface with an {traffic} rule denies all "
                f"{traffic} traffic that no rule allows"
            )
        if dry_run:
            exit_with_plan(plan_policy_change(client, stored, change), json, verbose)
        plan = None
        accepted = accept or []
        if is_first_of_direction:
            plan = plan_policy_change(client, stored, change)
            show_plan(plan, err=json, verbose=verbose)
            accepted = accept_harms(plan, accept)
            require_consent("Add the rule?", yes)
        elif rule.action != "allow":
            plan = announce_interruptions(
                lambda: plan_policy_change(client, stored, change, impact=False), err=json
            )
        operation = client.change_policy(topology, change, accept=accepted, expected_generation=generation)
        if not json:
            print_text(f"added rule {number} to ACL {name}: {action} {direction} {rule_words(rule)}")
        finish(client, operation, timeout if wait else None, json, plan)
    if not json:
        if not rule.stateful and action == "allow":
            note_line("an SCTP rule is stateless, so its replies need a rule if their direction has rules")
        note_line("add the rule to your topology file too, or the next apply of that file will be refused")


def _refuse_lone_denial(topology: Topology, acl: str, rule: Rule) -> None:
    """Give the remedy as a command, where the daemon would name a rule for the file."""
    rules = [other for other in topology.acls[acl] if other.direction == rule.direction]
    # In a list with further ACLs, their rules may allow the rest.
    is_alone = Subject(topology).lists_by_acl.get(acl) == {(acl,)}
    if is_alone and len(rules) == 1 and deny_only_a_part(rules):
        traffic = f"{rule.direction}bound"
        peer_key = "from" if rule.direction == "in" else "to"
        command = shell_command("vswitchctl acl add", topology.name, acl, **{peer_key: "any"})
        raise UserError(
            f"the rule denies only some traffic, but as the first {traffic} rule of ACL '{acl}' it would "
            f"block all {traffic} traffic, because a direction with rules denies whatever no rule allows",
            f"to allow the rest, first run: {command}. To block it too, add --action deny to that command",
        )


def _service(ports: dict[str, str | None], icmp: bool, protocol: str | None) -> dict[str, Any]:
    """Return the keys of the rule that select the protocol and the ports."""
    chosen: list[dict[str, Any]] = [
        {"protocol": name, "ports": text.split(",")} for name, text in ports.items() if text is not None
    ]
    if icmp:
        chosen.append({"protocol": "icmp"})
    if protocol is not None:
        chosen.append({"protocol": int(protocol) if protocol.isdecimal() else protocol})
    if len(chosen) > 1:
        raise UserError(
            "a rule can match only one protocol",
            "give only one of --tcp, --udp, --sctp, --icmp and --protocol, and add a rule for each protocol",
        )
    service = chosen[0] if chosen else {}
    if service.get("protocol") in ("sctp", SCTP):
        service["stateful"] = False  # The switch does not track SCTP by its ports.
    return service


def _build_rule(fields: dict[str, Any]) -> Rule:
    try:
        return Rule.model_validate(fields)
    except ValidationError as error:
        first = error.errors()[0]
        value = f"'{first['input']}': " if isinstance(first["input"], str | int) else ""
        raise UserError(
            f"cannot add the rule: {value}{first['msg'].removeprefix('Value error, ')}"
        ) from error
