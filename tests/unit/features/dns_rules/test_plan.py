"""A plan says when a network starts or stops refusing names, and a bare wildcard gets a clear message."""

from types import SimpleNamespace

from vswitchctl.features.dns_rules.plan import warn_about_refused_names
from vswitchctl.topology.load import load_text

FILE = "name: t\nnetworks: {n: {subnets: 10.1.0.0/24, dhcp: {forward: MODE}}}\n"
NODES = "nodes: {br0: {kind: bridge}}\n"


def warnings(old, new):
    before, after = (load_text(FILE.replace("MODE", mode) + NODES).require() for mode in (old, new))
    return list(map(str, warn_about_refused_names(after, SimpleNamespace(topology=before))))


def test_only_a_change_is_named():
    assert warnings("listed", "listed") == []
    assert warnings("all", "listed") == [
        "networks/n: the DNS service will refuse every outside name without a rule"
    ]
    assert "again resolve" in warnings("listed", "all")[0]


def test_a_wildcard_without_quotation_marks_is_explained():
    (error,) = load_text("name: t\nacls: {a: [{to: {dns: *.example.net}}]}\n").errors
    assert "quotation marks" in error.remedy
