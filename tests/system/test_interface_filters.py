"""The list of interfaces obeys `topology` with and without `endpoint`."""

from tests.support.daemon.stack import Stack

SITE = """
name: NAME
networks: {lan: {subnets: 10.1.0.0/24}}
nodes:
  br-NAME: {kind: bridge}
  NAME1: {kind: namespace, bridge: br-NAME, interfaces: {eth0: {network: lan, ip: 10.1.0.11/24}}}
"""


def test_the_list_has_only_the_interfaces_of_the_named_topology(fresh_stack: Stack, tmp_path) -> None:
    for name in ("shop", "lab"):
        file = tmp_path / f"{name}.yaml"
        file.write_text(SITE.replace("NAME", name))
        fresh_stack.apply(file)
    with fresh_stack.http() as http:
        for query in ({"topology": "lab"}, {"topology": "lab", "endpoint": "10.1.0.11"}):
            views = http.get("/interfaces", params=query).raise_for_status().json()
            assert [view["name"] for view in views] == ["lab1:eth0"], query
