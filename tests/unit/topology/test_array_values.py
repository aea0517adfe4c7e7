"""A graph or a builder takes the arrays and scalars of numpy, which offer `tolist` like those of `array`."""

from array import array

import networkx as nx

from vswitchctl.topology import TopologyBuilder, load_networkx


class Scalar:
    """Like `numpy.bool_`, this is no subclass of Python's own type."""

    def tolist(self):
        return False


class Uncomparable:
    def __eq__(self, other):
        raise ValueError("the truth value is ambiguous")

    __hash__ = None


def graph_with_rule(**keys):
    rule = {"direction": "in", "action": "allow", "protocol": "tcp", **keys}
    graph = nx.Graph(name="t", acls={"web": [rule]})
    graph.add_node("br0", kind="bridge")
    return graph


def test_arrays_and_scalars_mean_their_plain_values():
    expected = load_networkx(graph_with_rule(ports=[80, 443], stateful=False)).require().acls["web"]
    values = {"ports": array("H", [80, 443]), "stateful": Scalar()}
    assert load_networkx(graph_with_rule(**values)).require().acls["web"] == expected
    builder = TopologyBuilder("t").tenant("t")
    builder.rule("web", direction="in", action="allow", protocol="tcp", **values)
    assert builder.build().acls["web"] == expected


def test_any_other_object_gets_an_error():
    (error,) = load_networkx(graph_with_rule(ports=Uncomparable())).errors
    assert error.path.startswith("acls.web[0].ports")
