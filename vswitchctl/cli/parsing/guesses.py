"""Handle commands that users know from kubectl, Incus and Terraform.

Read-only commands are translated, so `get vms` runs `show vms`. Other commands, such as `delete`, fail with a
hint about the right command.
"""

from collections.abc import Collection
from typing import Final

from vswitchctl.cli.parsing.tasks import advise_on_task
from vswitchctl.errors import UserError
from vswitchctl.shell_words import DAEMON_LOG, shell_word
lazy from vswitchctl.cli.show.nouns import NOUNS

LIST_VERBS: Final = ("list", "ls")
SHOW_VERBS: Final = ("show", "get", "describe", "inspect", "info")
READ_VERBS: Final = (*LIST_VERBS, *SHOW_VERBS)
CREATE_VERBS: Final = ("create", "add", "new", "edit", "set", "update", "patch", "replace", "apply")
DELETE_VERBS: Final = ("delete", "del", "remove", "rm", "destroy")

SYNONYMS: Final = {"diff": "plan", "check": "validate", "lint": "validate"}

LISTING_COMMANDS: Final = {
    "acls": "name",
    "conns": "interface",
    "events": None,
    "flows": "bridge",
    "history": "name",
    "macs": "mac",
    "meters": "bridge",
    "migrations": "migration",
}
"""Maps each listing command to the name of its positional filter argument.

For example, "flows" maps to "bridge", because `vswitchctl flows br0` lists the flows of bridge br0.
`command_classes` uses the argument names, whereas this module needs only the commands.
"""

GROUPS: Final = {
    "acl": ("acl", "list"),
    "group": ("group", "list"),
    "node": ("node", "list"),
    "link": ("link", "list"),
    "vpn": ("vpn", "list"),
    "host": ("host", "list"),
    "vm": ("vm", "list"),
    "token": ("token", "list"),
    "warning": ("warning", "list"),
    "lab": ("lab", "list"),
    "cluster": ("cluster", "status"),
    "db": ("db", "status"),
    "pki": ("pki", "show"),
    "app": None,
    "import": None,
    "service": None,
}
"""Maps each command group to its equivalent of `list`, or to None if it has none.

For example, `db list` runs `db status`.
"""

_EDITING_GROUPS: Final = ("acl", "group", "node")
"""The groups whose subcommands `show`, `set` and `remove` work on one object of a topology."""

_LIST_ONLY_GROUPS: Final = ("lab", "cluster", "db", "pki")
"""The groups in which `show` and its synonyms mean the same as `list`."""

_EDIT_FILE: Final = "edit the topology file, and then use: vswitchctl apply FILE"
_NEW_NETWORK: Final = (
    "add 'NAME: {subnets: 10.2.0.0/24, dhcp: true, libvirt: true}' under 'networks' in the topology file, "
    "and then use: vswitchctl apply FILE"
)
_NEW_MEMBER: Final = (
    "list the members as in 'groups: {NAME: {members: [NETWORK/VM]}}' in the topology file, and then use: "
    "vswitchctl apply FILE"
)
_OTHER_NETWORK: Final = (
    "To change its network, use 'vswitchctl vm detach VM MAC --config', and then: virsh attach-interface VM "
    "network NETWORK --model virtio --persistent"
)
REMOVE_RULE: Final = f"'vswitchctl acl remove NAME' deletes a whole ACL. To delete one rule, {_EDIT_FILE}"
_DESTROY: Final = "to delete a topology, use: vswitchctl destroy NAME"
_VIRSH: Final = "use virsh or virt-install to manage the VMs themselves"
_LOGS: Final = (
    "use vswitchctl events --follow for events, or vswitchctl acls --log for logged packets. The daemon's "
    f"log is {DAEMON_LOG}"
)
_TRACE: Final = (
    "to trace a packet, use 'vswitchctl trace SOURCE DESTINATION'. To send real packets, use: vswitchctl "
    "verify NAME --probe"
)

ADVICE: Final = {
    **dict.fromkeys(
        CREATE_VERBS,
        (
            "write a topology file with 'vswitchctl init', or edit an existing file. To apply the "
            "file, use: vswitchctl apply FILE"
        ),
    ),
    **dict.fromkeys(
        DELETE_VERBS,
        (
            "to delete a topology, use: vswitchctl destroy NAME. To delete a part of a topology, edit the "
            "topology file, and then use: vswitchctl apply FILE"
        ),
    ),
    "start": "to start the daemon, use: vswitchctl up. To start a VM, use: virsh start",
    "stop": "to stop the daemon, use: vswitchctl down. To stop a VM, use: virsh shutdown",
    "launch": f"{_VIRSH}. To create networks, use: vswitchctl apply FILE",
    "deploy": "use: vswitchctl apply FILE",
    "reload": (
        "to apply a changed file, use: vswitchctl apply FILE. To load new settings, use: vswitchctl restart"
    ),
    **dict.fromkeys(("logs", "log", "monitor", "watch"), _LOGS),
    **dict.fromkeys(("traceroute", "test"), _TRACE),
    "pingall": "use: vswitchctl ping --all",
    **dict.fromkeys(
        ("undo", "revert", "rollout"),
        "to undo a change, use vswitchctl history NAME and then vswitchctl rollback NAME",
    ),
    "shell": "use 'vswitchctl exec NODE' for a namespace, or 'vswitchctl lab shell' for a host of a lab",
    **dict.fromkeys(("state", "output"), "to show objects, use: vswitchctl show NOUN [NAME]"),
    "move": "to migrate a VM, use: vswitchctl migrate VM --to HOST",
    "drain": "to migrate all VMs of a host, use: vswitchctl evacuate HOST",
    **dict.fromkeys(
        ("backup", "backups", "restore"),
        "use 'vswitchctl db backup FILE' to save the data, and 'vswitchctl db restore FILE' to restore it",
    ),
    "members": "to list the members of the database, use: vswitchctl show hosts",
    "maintenance": "to prepare a host for a reboot, use: vswitchctl cluster maintenance HOST",
    "explain": (
        "use vswitchctl schema to see the keys of a topology file, or vswitchctl trace to see a packet's path"
    ),
    "fmt": "to convert a topology file, use: vswitchctl convert FILE --to yaml",
}
"""The advice to print if the user types a command that vswitchctl does not have, such as `delete`."""


def _build_subcommand_advice() -> dict[tuple[str, str], str]:
    advice = {}

    def add(group: str, verbs: Collection[str], text: str, *, existing: Collection[str] = ()) -> None:
        """Add advice for each verb, except for the `existing` ones, which are real subcommands."""
        for verb in verbs:
            if verb not in existing:
                advice[group, verb] = text

    for group in _EDITING_GROUPS:
        existing = ("set", "remove", "add") if group == "acl" else ("set", "remove")
        add(group, CREATE_VERBS, f"use: vswitchctl {group} set TOPOLOGY NAME FILE", existing=existing)
        add(group, DELETE_VERBS, f"use: vswitchctl {group} remove TOPOLOGY NAME", existing=existing)
    add("group", ("add", "add-member"), _NEW_MEMBER)
    add("host", CREATE_VERBS, "add the host to the topology file, and use: vswitchctl cluster invite NAME")
    add("host", DELETE_VERBS, "to forget a removed host, use: vswitchctl host forget NAME")
    add("token", ("add", "new"), "use: vswitchctl token create")
    add("token", DELETE_VERBS, "to revoke a token, use: vswitchctl token revoke TOKEN")
    add("lab", (*CREATE_VERBS, "start", "deploy"), "to start a lab, use: vswitchctl lab up FILE")
    add("lab", (*DELETE_VERBS, "stop"), "to delete a lab, use: vswitchctl lab down NAME")
    add("vm", (*CREATE_VERBS, *DELETE_VERBS, "start", "stop", "launch", "console"), _VIRSH)
    add("vm", ("migrate",), ADVICE["move"])
    add("network", ("create", "add", "new"), _NEW_NETWORK)
    add("acl", DELETE_VERBS, REMOVE_RULE, existing=("remove",))
    add("vm", ("move", "set-network"), f"{ADVICE['move']}. {_OTHER_NETWORK}")
    add("link", (*CREATE_VERBS, *DELETE_VERBS), _EDIT_FILE)
    add("cluster", ("add",), advice["host", "add"])
    add("host", ("maintenance", "reboot"), ADVICE["maintenance"])
    for verb in ("status", "trace", "ping", "capture", "conns"):
        add("vm", (verb,), f"use: vswitchctl {verb} VM ...")
    add("host", ("drain", "evacuate"), ADVICE["drain"])
    return advice


SUBCOMMAND_ADVICE: Final = _build_subcommand_advice()
"""The advice to print if the user types a subcommand that does not exist, such as `vm start`."""


def translate(arguments: list[str], commands: Collection[str]) -> list[str]:
    """Translate a command in another tool's style, such as `get vms`, into a vswitchctl command.

    For an unsupported command such as `delete`, raise UserError with a hint.
    """
    first, *rest = arguments
    if first in GROUPS:
        return _translate_subcommand(first, rest)
    if first in LISTING_COMMANDS:
        return [first, *_without_read_verb(first, rest)]
    if first in commands:
        return arguments
    if first in READ_VERBS:
        return ["show", *rest]
    if first in SYNONYMS:
        return [SYNONYMS[first], *rest]
    if first in ADVICE:
        raise _refusal([first], rest, ADVICE[first])
    return _translate_noun(first, NOUNS[first], rest, commands) if first in NOUNS else arguments


def _refusal(command: list[str], rest: list[str], advice: str) -> UserError:
    """Refuse a command. After a verb such as `add`, the other words say more about the task."""
    if command[-1] in CREATE_VERBS:
        # The arguments of `network create public --nat` only describe the new object.
        is_clear = len(command) > 1 and command[-1] in ("create", "new")
        advice = advise_on_task(command if is_clear else [*command, *rest]) or advice
    return UserError(f"there is no command '{' '.join(command)}'", advice)


def _translate_noun(noun: str, plural: str, rest: list[str], commands: Collection[str]) -> list[str]:
    """Translate a command line such as `network list` into `show networks`."""
    verb = rest[0] if rest else ""
    if verb == "help":
        return ["help", "show"]
    if verb in READ_VERBS:
        return ["show", plural, *rest[1:]]
    is_topology_command = plural == "topologies" and verb in commands
    if not is_topology_command and verb not in (*CREATE_VERBS, *DELETE_VERBS):
        return ["show", plural, *rest]
    if is_topology_command:
        advice = "use: vswitchctl " + " ".join(map(shell_word, rest))
    elif plural == "topologies" and verb in DELETE_VERBS:
        advice = _DESTROY
    else:
        advice = SUBCOMMAND_ADVICE.get((plural.removesuffix("s"), verb), _EDIT_FILE)
    raise _refusal([noun, verb], rest, advice)


def _translate_subcommand(group: str, arguments: list[str]) -> list[str]:
    verb = arguments[0] if arguments else ""
    rest = arguments[1:]
    listing = GROUPS[group]
    if verb == "help":
        return ["help", group, *rest]
    if (group, verb) in SUBCOMMAND_ADVICE:
        raise _refusal([group, verb], rest, SUBCOMMAND_ADVICE[group, verb])
    if listing is None or verb not in READ_VERBS:
        return [group, *arguments]
    if verb in LIST_VERBS or group in _LIST_ONLY_GROUPS:
        return [*listing, *rest]
    # `acl show TOPOLOGY NAME` is a real subcommand, whereas `acl show NAME` means `show acls NAME`.
    wants_help = "-h" in rest or "--help" in rest
    if group in _EDITING_GROUPS and (_count_names(rest) > 1 or wants_help):
        return [group, "show", *rest]
    return ["show", f"{group}s", *rest]


def _count_names(arguments: list[str]) -> int:
    """Count the arguments that are neither an option nor the value of an option."""
    with_value = ("-o", "--output", "--format", "--host", "--topology")
    count = 0
    previous = ""
    for text in arguments:
        is_option = text.startswith("-") and text != "-"
        if not is_option and previous not in with_value:
            count += 1
        previous = text
    return count


def _without_read_verb(command: str, arguments: list[str]) -> list[str]:
    """Remove a redundant verb from the arguments, so that `events list` becomes `events`.

    `flows list` stays unchanged, because "list" could be the name of a bridge. A command with --flush stays
    unchanged too, because it deletes something.
    """
    if not arguments or arguments[0] not in READ_VERBS or "--flush" in arguments:
        return arguments
    has_name = len(arguments) > 1 and not arguments[1].startswith("-")
    # `events` takes no name, and `macs` takes a MAC address, so their first word cannot be a name.
    is_surely_verb = has_name or command in ("events", "macs")
    return arguments[1:] if is_surely_verb else arguments
