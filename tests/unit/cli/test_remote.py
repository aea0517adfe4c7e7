"""The command line and a daemon on another machine; tokens and certificates."""

import json
import stat
from pathlib import Path

import pytest

from tests.support.api.command_line import CommandLine, Result, plain
from tests.support.api.served_tls import ServedTls, host_files, served_tls, tls_api
from tests.support.api.shared_host import fill
from vswitchctl.http_server.limits import ApiLimits
from vswitchctl.model.views.tokens import Role

api = tls_api


@pytest.fixture
def local(api: ServedTls, tmp_path: Path) -> CommandLine:
    return CommandLine(api.socket, tmp_path)


@pytest.fixture
def cli(api: ServedTls, tmp_path: Path) -> CommandLine:
    """One that knows the daemon by its address alone."""
    keep(tmp_path / "token", api.secret())
    variables = {"URL": api.url, "TOKEN_FILE": "token", "CA_FILE": str(api.ca)}
    return CommandLine(
        tmp_path / "none.sock", tmp_path, {f"VSWITCHCTL_{name}": value for name, value in variables.items()}
    )


def keep(file: Path, text: str, mode: int = 0o600) -> None:
    file.touch(mode)
    file.chmod(mode)
    file.write_text(f"{text}\n")


def one_line(result: Result) -> str:
    assert (result.code, result.out) == (1, ""), result
    assert result.err.count("\n") == 1, result.err
    return result.err.rstrip("\n")


def test_every_read_goes_by_tcp_as_by_the_socket(cli: CommandLine, local: CommandLine) -> None:
    for command in (["show", "hosts"], ["show", "topologies"], ["flows"], ["acls"]):
        far = cli.run(*command, "--json")
        near = local.run(*command, "--json")
        assert (far.code, far.out) == (0, near.out), far.err


@pytest.mark.ci  # It is too slow for the quick tier.
def test_calls_that_are_too_many_are_made_again_when_the_daemon_says(tmp_path: Path) -> None:
    with served_tls(ApiLimits(rate=1.0, burst=1)) as api:
        keep(tmp_path / "token", api.secret(Role.OPERATOR))
        far = ["--url", api.url, "--token-file", "token", "--ca-file", str(api.ca)]
        cli = CommandLine(tmp_path / "none.sock", tmp_path)
        done = cli.run(*far, "apply", "--yes", cli.write_topology())
        assert (done.code, done.err) == (0, ""), "a plan, a write and its events: three calls"
        assert len(api.service.history("pair")) == 1
        with api.client(api.secret()) as http:
            refused = [http.get("/hosts") for _ in range(3)][-1]
        assert (refused.status_code, refused.headers["Retry-After"]) == (429, "1")


def test_options_go_before_the_environment(cli: CommandLine, api: ServedTls) -> None:
    options = ["--url", api.url, "--token-file", "token", "--ca-file", str(api.ca)]
    plain_line = CommandLine(cli.socket, cli.directory)
    assert plain_line.run(*options, "show", "hosts").code == 0
    assert cli.run("--socket", str(api.socket), "token", "list").code == 0, "root's own way"


def test_a_viewer_who_writes_is_told_the_role(cli: CommandLine) -> None:
    line = one_line(cli.run("vm", "detach", "db", "52:54:00:00:00:01"))
    assert "DELETE /api/v1/vms/{domain}/nics/{mac} needs the role operator" in line
    assert line.endswith(
        "ask an admin to create a token with this command: vswitchctl token create --role operator"
    )


def test_an_operator_applies_from_elsewhere(cli: CommandLine, api: ServedTls) -> None:
    keep(cli.directory / "token", api.secret(Role.OPERATOR))
    assert cli.run("apply", "--yes", cli.write_topology()).code == 0
    assert [view.name for view in api.service.topologies()] == ["pair"]


def test_a_token_that_is_not_known(cli: CommandLine) -> None:
    keep(cli.directory / "token", "vsc_000000000000_none")
    assert one_line(cli.run("show", "hosts")).startswith(
        "error: the token is unknown, revoked or expired; ask an admin to create a token with "
        "'vswitchctl token create', then pass the token with --token-file FILE"
    )


def test_a_token_file_that_others_can_read(cli: CommandLine) -> None:
    (cli.directory / "token").chmod(0o640)
    assert one_line(cli.run("show", "hosts")) == (
        "error: other users can access the token file at token, because the file has mode 0640; to "
        "restrict access, run: chmod 0600 token"
    )


@pytest.mark.parametrize("content", ["", "two words", "vsc_\x00"])
def test_a_token_file_without_a_token(cli: CommandLine, content: str) -> None:
    keep(cli.directory / "token", content)
    assert "the token file token does not contain a token" in one_line(cli.run("show", "hosts"))


def test_no_token_file(cli: CommandLine) -> None:
    (cli.directory / "token").unlink()
    assert "cannot read the token file at token: No such file" in one_line(cli.run("show", "hosts"))
    cli.variables["VSWITCHCTL_TOKEN_FILE"] = ""
    assert "requires an API token; give the file that contains the token with --token-file FILE" in one_line(
        cli.run("show", "hosts")
    )


@pytest.mark.parametrize("url", ["http://127.0.0.1:1", "127.0.0.1:8443", "https://", "https://h:1/x"])
def test_an_address_without_tls_is_refused_and_nothing_is_sent(cli: CommandLine, url: str) -> None:
    assert "write the address as https://HOST:PORT" in one_line(cli.run("--url", url, "show", "hosts"))


def test_a_secret_in_the_address_is_refused_and_not_repeated(cli: CommandLine) -> None:
    for url in ("https://a:s3cret@host:1", "http://a:s3cret@host:1"):
        assert "s3cret" not in one_line(cli.run("--url", url, "show", "hosts"))


def test_another_authority(cli: CommandLine, tmp_path: Path) -> None:
    other = host_files(tmp_path / "other")
    line = one_line(cli.run("--ca-file", str(other.ca), "show", "hosts"))
    assert (
        f"cannot verify the certificate of the daemon at {cli.variables['VSWITCHCTL_URL']} with {other.ca}: "
        in line
    )
    assert "give the daemon's ca.crt with --ca-file" in line
    cli.variables["VSWITCHCTL_CA_FILE"] = ""
    assert "with the system's CA certificates: " in one_line(cli.run("show", "hosts"))


def test_a_file_that_is_no_authority(cli: CommandLine) -> None:
    cli.write("ca", "nothing")
    assert "cannot read a CA certificate from the file ca" in one_line(
        cli.run("--ca-file", "ca", "show", "hosts")
    )


def test_nobody_answers_there(cli: CommandLine) -> None:
    line = one_line(cli.run("--url", "https://127.0.0.1:9", "show", "hosts"))
    assert line.startswith("error: cannot connect to the daemon at https://127.0.0.1:9: ")


# -- tokens ------------------------------------------------------------------------------------------------


def test_a_token_is_printed_once_and_works(local: CommandLine, cli: CommandLine, api: ServedTls) -> None:
    made = local.run("token", "create", "--role", "viewer", "--name", "laptop", "--expires", "30d")
    assert made.code == 0
    assert (
        "you cannot display the secret of the viewer token 'laptop' again; store the secret in a file "
        "with mode 0600"
    ) in made.err
    keep(cli.directory / "token", made.out.strip())
    assert cli.run("show", "hosts").code == 0
    (view,) = [view for view in api.tokens.tokens() if view.name == "laptop"]
    assert view.expires is not None
    assert (view.expires - view.created).days == 30


def test_a_token_goes_into_a_file_for_its_owner_alone(local: CommandLine) -> None:
    made = local.run("token", "create", "--role", "admin", "--name", "boss", "-o", "boss.token")
    file = local.directory / "boss.token"
    assert (made.code, made.out, made.err) == (0, "boss.token: token boss (admin)\n", "")
    assert stat.S_IMODE(file.stat().st_mode) == 0o600
    again = local.run("token", "create", "--role", "viewer", "-o", "boss.token")
    assert one_line(again) == "error: the file boss.token already exists; choose another file"
    as_json = local.run("token", "create", "--role", "viewer", "-o", "j.token", "--json")
    assert "secret" not in json.loads(as_json.out)
    assert "secret" in json.loads(local.run("token", "create", "--role", "viewer", "--json").out)


def test_a_token_that_cannot_be_kept_is_revoked_again(local: CommandLine, api: ServedTls) -> None:
    local.write("file", "")
    result = local.run("token", "create", "--role", "viewer", "-o", "file/token")
    assert "so the new token was revoked" in one_line(result)
    assert api.tokens.tokens() == ()


def test_the_list_has_no_secrets_and_fits_a_terminal(local: CommandLine, api: ServedTls) -> None:
    fill(api.service)
    made = local.run("token", "create", "--role", "viewer", "--tenant", "shared/red", "--name", "red").out
    local.run("token", "create", "--role", "admin", "--name", "dashboard", "--expires", "8w")
    shown = plain(local.on_terminal("token", "list").out)
    assert all(len(line) <= 80 for line in shown.splitlines())
    header, first, second = (line.split() for line in shown.splitlines())
    assert header == ["NAME", "ID", "ROLE", "TENANT", "EXPIRES", "LAST", "USED"]
    assert (first[0], first[2:4]) == ("dashboard", ["admin", "all"])
    assert (second[0], second[2:5]) == ("red", ["viewer", "shared/red", "never"])
    assert made.strip().split("_", 2)[2] not in local.run("token", "list", "--json").out


def test_a_revoked_token_is_gone(local: CommandLine, cli: CommandLine) -> None:
    names = json.loads(local.run("token", "list", "--json").out)
    assert cli.run("show", "hosts").code == 0
    assert local.run("token", "revoke", names[0]["name"]).out == f"revoked {names[0]['name']}\n"
    assert "the token is unknown, revoked or expired" in one_line(cli.run("show", "hosts"))


@pytest.mark.parametrize(
    "arguments, said",
    [
        (
            ["--role", "operator", "--tenant", "red"],
            "a token that is limited to one tenant cannot have the role operator",
        ),
        (
            ["--role", "viewer", "--expires", "soon"],
            "write the lifetime as a number and a unit, such as 12h, 30d or 8w",
        ),
        (["--role", "viewer", "--expires", "4000d"], "not a valid lifetime of at most 3650 days"),
        (["--role", "viewer", "--name", "a b"], "should match pattern"),
        (["--role", "viewer", "--tenant", "red"], "tenant 'red' does not exist"),
    ],
)
def test_what_is_no_token_is_refused(
    local: CommandLine, api: ServedTls, arguments: list[str], said: str
) -> None:
    assert said in one_line(local.run("token", "create", *arguments))
    assert api.tokens.tokens() == ()


def test_a_role_that_is_none(local: CommandLine) -> None:
    assert "'boss' is not one of 'viewer', 'operator', 'admin'" in one_line(
        local.run("token", "create", "--role", "boss")
    )
