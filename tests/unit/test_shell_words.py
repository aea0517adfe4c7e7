"""A command that a message suggests can be pasted into a shell, whatever the names in it are."""

import ast
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

import vswitchctl
from vswitchctl.cli.commands import FILES
from vswitchctl.shell_words import shell_command, shell_word

PACKAGE = Path(vswitchctl.__file__).parent
NAMES = [
    "web",
    "Windows 11 (old)",
    "$(echo x)",
    "`echo x`",
    "it's",
    'a"b',
    "a;b",
    "*",
    "~",
    "a\tb\n",
    "é",
    "-x",
]

START = re.compile(
    r"(?<![\w/.-])(?:"
    rf"vswitchctl (?:{'|'.join(FILES)})|virsh|virt-[a-z]+|qemu-img"
    r"|ovs-(?:vsctl|ofctl|appctl|dpctl)|ovsdb-client|nft '?(?:insert|add|delete|list)"
    r"|ip (?:-\w+|link|netns|address|route|rule|neigh)|tc (?:qdisc|filter|class)"
    r"|ufw (?:allow|route)|firewall-cmd|ethtool|nmcli|systemctl|journalctl|sysctl|modprobe"
    r"|setsebool|restorecon|sudo|chmod|chown|chattr|mkdir|rm|mv|cp|ln|sh|scp|ssh|tar|df|du|findmnt|kill -\w+"
    r") "
)
END = re.compile(r"[,.:](?: |$)|[`)\n#]|'(?: |$)")
HOLE = "\0"

PLAIN = re.compile(
    r"(?:.*\.)?_?(?:[A-Z_]+|topology|host|(?:topology|host|lab|running|request)\.name|hosts\[0\](?:\.name)?"
    r"|address|mac|uuid|generation|pid|mtu|plural|noun|verb|command_path|role\.value|bridge)"
)
"""Constants, numbers, addresses, and the names that the model restricts to plain characters."""

PLAIN_IN_FILE: dict[str, set[str]] = {
    "cli/cluster.py": {"name"},
    "cli/confirm.py": {"name"},
    "cli/history.py": {"name"},
    "cli/import_topology.py": {"listen"},
    "cli/init.py": {"network_names(proposal.request.template)[0]", "path"},
    "cli/lab.py": {"first.name"},
    "cli/link.py": {"option"},
    "cli/maintenance.py": {"view.name"},
    "cli/migrate.py": {"view.name"},
    "cli/show/tables.py": {"view.name"},
    "cluster/database/faults.py": {
        "_local_address(cluster)",
        "f'. {firewall}' if firewall else ''",
        "missing[0]",
        "others",
    },
    "daemon/service.py": {"' '.join(arguments)"},
    "diagnostics/capture/target.py": {"node_name"},
    "diagnostics/doctor/files.py": {"_RECOMMENDED_MODES[file.kind]"},
    "diagnostics/doctor/kernel.py": {"' '.join(missing)"},
    "diagnostics/doctor/reconcile.py": {"name"},
    "diagnostics/tracing/controlled/connection.py": {"command"},
    "diagnostics/verification/unknowns.py": {"bridge.name"},
    "drivers/host_firewall.py": {"device", "direction", "option", "port"},
    "drivers/libvirt/units.py": {"'virtnetworkd virtqemud' if is_modular else 'libvirtd'"},
    "drivers/netlink/wireguard/requirements.py": {"setting"},
    "drivers/ovsdb/ovs_locations.py": {"units[0].removesuffix('.service')"},
    "features/host_routes/conflicts.py": {"prefix", "self.route.table"},
    "features/links/holds.py": {"option"},
    "hosts/membership/administration.py": {"name", "unknown[0]"},
    "hosts/membership/agent.py": {"configured"},
    "hosts/membership/issuer.py": {"name"},
    "intent/topologies/confirmations.py": {"name"},
    "lab/lab.py": {"self.name"},
    "pki/authority.py": {"flags"},
    "pki/private_file.py": {"os.geteuid()"},
    "sandbox/requirements.py": {"setting"},
    "starter/templates.py": {"_written_names(proposal)[0]"},
    "topology/formats/mininet_import/notes.py": {"file"},
}
"""Other values that are plain, or that were quoted in an earlier step."""


def words_in_bash(command: str) -> list[str]:
    printed = subprocess.run(["bash", "-c", f"printf '%s\\0' {command}"], capture_output=True, check=True)
    return printed.stdout.decode().split("\0")[:-1]


def spell(node: ast.expr, values: list[ast.expr]) -> str:
    """Return the text of an f-string or a sum, with a hole for each value."""
    if isinstance(node, ast.Constant) and isinstance(node.value, str):
        return node.value.replace(HOLE, "")
    if isinstance(node, ast.JoinedStr):
        return "".join(spell(part, values) for part in node.values)
    if isinstance(node, ast.BinOp) and isinstance(node.op, ast.Add):
        return spell(node.left, values) + spell(node.right, values)
    values.append(node.value if isinstance(node, ast.FormattedValue) else node)
    return HOLE


def unquoted_values(source: str) -> Iterator[str]:
    """Yield each value that the source writes into a command without quoting it."""
    for node in ast.walk(ast.parse(source)):
        if not isinstance(node, ast.JoinedStr | ast.BinOp):
            continue
        values: list[ast.expr] = []
        text = spell(node, values)
        for start in START.finditer(text):
            end = END.search(text, start.end())
            first = text.count(HOLE, 0, start.start())
            last = text.count(HOLE, 0, end.start() if end else None)
            for value in map(ast.unparse, values[first:last]):
                # virsh would take a quoted name that begins with '-' for an option.
                is_word = "shell_word" in value and (start.group() != "virsh " or "virsh -c" in text)
                if not (is_word or "shell_command" in value or PLAIN.fullmatch(value)):
                    yield value


@pytest.mark.parametrize("name", NAMES)
def test_a_shell_reads_a_quoted_name_as_that_name(name: str) -> None:
    assert words_in_bash(shell_word(name)) == [name]
    assert shell_word(name).isprintable()


@pytest.mark.parametrize("name", [*NAMES[:-3], "-x", "--help"])
def test_virsh_finds_the_domain_that_a_command_names(name: str) -> None:
    command = shell_command("virsh -c test:///default undefine", name, keep_nvram=True)
    refusal = subprocess.run(["bash", "-c", command], capture_output=True, text=True, check=False)
    assert f"failed to get domain '{name}'" in refusal.stderr


def test_only_a_name_that_looks_like_an_option_changes_the_order() -> None:
    assert shell_command("show", "a", host="h", all_hosts=True, wide=False) == "show a --host h --all-hosts"
    assert shell_command("show", "-a", host="h") == "show --host h -- -a"
    assert shell_command("apply", Path("-a b")) == "apply './-a b'"


@pytest.mark.parametrize(
    "source",
    [
        'f"attach the NIC: vswitchctl vm attach {domain} {nic.mac}"',
        '"run: virsh console " + domain',
        'f"run: virsh console {shell_word(domain)}"',
        'f"{domain} is private. Run: chmod 0600 {domain}. Then start {vm}"',
    ],
)
def test_the_search_finds_a_name_without_quotes(source: str) -> None:
    (value,) = unquoted_values(source)
    assert "domain" in value


def test_every_suggested_command_quotes_its_names() -> None:
    found = {}
    for file in sorted(PACKAGE.rglob("*.py")):
        source = file.read_text()
        name = str(file.relative_to(PACKAGE))
        values = set(unquoted_values(source)) - PLAIN_IN_FILE.get(name, set())
        if values:
            found[name] = values
    assert not found, "pass these values through shell_word or shell_command"
