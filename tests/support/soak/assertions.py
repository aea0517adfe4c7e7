"""The steps that try to break the assertions of the main topology, and that try random assertions."""

import json
from collections import Counter

from tests.support.soak.checks import await_endpoints, check_site
from tests.support.soak.documents import ASSERTIONS, MAIN, MEMBERS, namespace, render
from tests.support.soak.expected_traffic import BLOCKED, PING, ExpectedTraffic, Probe
from tests.support.soak.site import Site
from tests.support.soak.steps import operation, scenario
from tests.support.soak.writes import Outcome, Write

RANDOM_ASSERTIONS = 12


@operation(2)
def break_assertion(site):
    """Send a write that would break an assertion. No fault and no concurrent write may let it through."""
    allow_all, document = [{"direction": "in", "action": "allow"}], site.newest(MAIN)[1]
    writes = (
        Write(MAIN, "acls", "calm", allow_all),
        Write(MAIN, "acls", "calm", [{"direction": "in", "action": "deny"}]),
        Write(MAIN, "nodes", "forger", namespace("calm", "hv1", "calm-b", port_security=False)),
        Write(MAIN, "file", value=document | {"acls": document["acls"] | {"calm": allow_all}}),
    )
    write, host = site.rng.choice(writes), site.rng.choice(site.listening())

    def send():
        reply = site.write(write, host)
        assert write.outcome is not Outcome.ACKNOWLEDGED, f"'{write}' has broken an assertion"
        site.journal.count("writes against assertions", "named" if "expect." in str(reply.body) else "failed")

    return [send]


@scenario()
def try_random_assertions(site):
    """Assert the opposite of what probes have just shown. The plan must refuse each such assertion."""
    check_site(site)  # This sends the probes, and fails unless they have the expected results.
    host = site.hosts[site.rng.choice(MEMBERS)]
    results = host.get(f"/topologies/{MAIN}:verify")["assertions"]
    assert [(one["kind"], one["status"]) for one in results] == [(kind, "holds") for kind in ASSERTIONS]
    probes = _probes_between_endpoints(site)
    lists = {"never": [], "always": []}
    for probe in site.rng.sample(probes, min(len(probes), RANDOM_ASSERTIONS)):
        target = f"pool/{probe.target.vm}" if probe.target.vm else probe.target.name
        service = {"protocol": "icmp"} if probe.port == PING else {"protocol": "tcp", "ports": probe.port}
        assertion = {"from": {"interface": probe.source.name}, "to": {"interface": target}, **service}
        # A blocked connection could still work through a floating IP or a port forward.
        if probe.results != {BLOCKED}:
            lists["never"].append(assertion)
        elif target not in json.dumps(site.documents[MAIN]["routers"]) and not probe.target.vm:
            lists["always"].append(assertion)
    text = render(site.documents[MAIN])[0].rpartition("expect: ")[0] + f"expect: {json.dumps(lists)}\n"
    reply = host.request("POST", f"/topologies:plan?file={MAIN}.yaml", text)
    broken = Counter(
        finding["path"].partition("[")[0]
        for finding in reply.body["findings"]
        if "is broken" in finding["message"]
    )
    assert broken == Counter({f"expect.{kind}": len(some) for kind, some in lists.items()}), (
        reply.body,
        lists,
    )
    site.journal.count("checks", "random assertions", broken.total())


def _probes_between_endpoints(site: Site) -> list[Probe]:
    """Return the probes with a certain result, between nodes that the file of the main topology can name."""
    probes = ExpectedTraffic(await_endpoints(site)).probes([], site.rng)
    return [
        probe
        for probe in probes
        if probe.target and probe.source.document["name"] == MAIN and len(probe.results) == 1
    ]
