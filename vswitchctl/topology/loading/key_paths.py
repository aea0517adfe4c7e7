"""Find the pydantic fields that define a key of a topology file, such as `networks.web.mtu`."""

from typing import NamedTuple

import yaml

from vswitchctl.model.document.declaration import DeclaredKey, Model, declared_keys
from vswitchctl.model.document.nodes import NODE_KINDS
from vswitchctl.model.document.topology import Topology
from vswitchctl.runtime.grouping import without_duplicates
from vswitchctl.topology.loading.marked_data import Path


class Declarations(NamedTuple):
    """The pydantic fields and classes that define one key of a topology file.

    A key can have several definitions, because each kind of node has its own class.
    """

    keys: tuple[DeclaredKey, ...] = ()
    """The pydantic fields that define the key, such as the field `mtu` for `networks.web.mtu`."""
    models: tuple[Model, ...] = ()
    """The pydantic classes that the key's value can be an instance of."""


def written_examples(declared: DeclaredKey) -> str:
    """Return a key's examples as in a file, such as "'log: true' or 'log: {rate: 10}'"."""
    lines = []
    for example in declared.options.examples:
        mapping = yaml.safe_dump(
            {declared.name: example}, default_flow_style=True, sort_keys=False, width=200
        )
        lines.append(f"'{mapping.strip()[1:-1]}'")
    return " or ".join(lines)


def declarations_at(path: Path, *, has_kind: bool = True) -> Declarations:
    """Return the pydantic fields and classes for a key path, or an empty result for an unknown key.

    By default, a node's kind must follow its name, as in pydantic's error path ('nodes', 'web1', 'vm',
    'host'). Pass `has_kind=False` for ('nodes', 'web1', 'host'). List indexes are optional.
    """
    steps = list(path)
    keys: tuple[DeclaredKey, ...] = ()
    models: tuple[Model, ...] = (Topology,)
    while steps:
        name = str(steps.pop(0))
        keys = tuple(declared_keys(model)[name] for model in models if name in declared_keys(model))
        if not keys:
            return Declarations()
        # Skip the entry name or the list index that follows a collection.
        for container in keys[0].containers:
            if not steps:
                return Declarations(keys)
            if container is dict or isinstance(steps[0], int):
                del steps[0]
        models = without_duplicates(model for declared in keys for model in declared.models)
        if has_kind and name == "nodes" and steps:
            node = NODE_KINDS.get(str(steps.pop(0)))
            if node is not None and (not steps or steps[0] in declared_keys(node)):
                models = (node,)
    return Declarations(keys, models)
