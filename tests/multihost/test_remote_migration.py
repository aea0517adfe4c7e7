"""The member hv1 controls the migrations of the ordinary host hv2, but hv2 cannot control those of hv1."""

import json
from contextlib import closing

import pytest

from tests.support.lab.labs import Lab
from tests.support.lab.member_and_host import pair, status_of
from tests.support.samples.encrypted_site import encrypted_site
from tests.support.waiting import until
from vswitchctl.intent.database import IntentDatabase
from vswitchctl.intent.reports.migration_grants import GrantedRequest

__all__ = ["pair"]

DATABASE = "/run/vswitchctl/intent.sock"
MIGRATION, EVACUATION = "/api/v1/vms/mover/migration", "/api/v1/evacuation"


def await_mover(lab: Lab, host: str) -> None:
    ping = "ip", "netns", "exec", "mover", "ping", "-c1", "-W1", "10.1.0.1"
    until(lambda: lab.succeeds(host, *ping), f"the namespace sends from {host}")
    other = "hv1" if host == "hv2" else "hv2"
    until(lambda: "mover" not in lab.run(other, "ip", "netns"), f"the namespace has left {other}")


def test_only_a_member_moves_the_endpoint_of_another_host(pair: Lab) -> None:
    pair.run("hv1", "vswitchctl", "migrate", "mover", "--to", "hv1")
    await_mover(pair, "hv1")
    for command in (("migrate", "mover", "--to", "hv2"), ("evacuate", "hv1")):
        refused = pair.on("hv2", "vswitchctl", *command)
        assert refused.returncode == 1 and "host 'hv2' is not a member" in refused.stderr, refused.stderr
    for secret in ("", "guessed"):
        assert status_of(pair, GrantedRequest("hv2", "hv1", "POST", MIGRATION), secret) == 403
    assert "mover" not in pair.run("hv2", "ip", "netns")
    pair.run("hv1", "vswitchctl", "migrate", "mover", "--to", "hv2")
    await_mover(pair, "hv2")
    assert "hv1" not in pair.run(
        "hv1", "ovsdb-client", "dump", f"unix:{DATABASE}", "vswitchctl", "Migration_Grant"
    )


def test_a_grant_permits_only_its_own_request_and_only_for_migrations(pair: Lab) -> None:
    abort = GrantedRequest("hv1", "hv2", "DELETE", EVACUATION)
    destroy = GrantedRequest("hv2", "hv1", "DELETE", "/api/v1/topologies/site")
    with closing(IntentDatabase(f"unix:{pair.machine('hv1').path(DATABASE)}", host="hv1")) as database:
        with database.grant(abort) as secret:
            assert status_of(pair, abort, secret) == 404, "the request is allowed, and finds no evacuation"
            assert status_of(pair, abort._replace(path=MIGRATION), secret) == 403
            assert status_of(pair, abort._replace(sender="hv2", recipient="hv1"), secret) == 403
        until(lambda: status_of(pair, abort, secret) == 403, "the grant has ended")
        with database.grant(destroy) as secret:
            assert status_of(pair, destroy, secret) == 403


@pytest.mark.parametrize(
    ("arguments", "error"),
    [
        (("mover", "--from", "hv9"), "unknown host 'hv9'"),
        (("two",), "set 'movable: true'"),
        (("mover", "--uri", "qemu+tls://hv1/system?no_verify=1"), "without parameters"),
    ],
)
def test_the_member_shows_why_a_request_fails(pair: Lab, arguments: tuple[str, ...], error: str) -> None:
    assert error in pair.output("hv1", "vswitchctl", "migrate", *arguments, "--to", "hv1")


def test_plan_refuses_encryption_on_the_userspace_datapath(pair: Lab) -> None:
    document, file = encrypted_site(), pair.file.with_name("encrypted.json")
    for bridge in ("br-1", "br-2"):
        document["nodes"][bridge]["datapath"] = "netdev"
    file.write_text(json.dumps(document))
    for command in (("plan", str(file)), ("apply", str(file), "--yes")):
        refused = pair.on("hv1", "vswitchctl", *command)
        assert refused.returncode == 1 and "cannot encrypt its tunnels" in refused.stderr, refused.stderr
        assert "userspace datapath" in refused.stderr
