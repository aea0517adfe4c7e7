"""Finds the model fields that correspond to a path of keys in a topology file."""

from __future__ import annotations

from typing import NamedTuple

from vswitchctl.model.document.declaration import DeclaredKey, Model, declared_keys
from vswitchctl.model.document.nodes import NODE_KINDS
from vswitchctl.model.document.topology import Topology
from vswitchctl.topology.loading.marked_data import Path


class Declarations(NamedTuple):
    """The model fields and model classes that correspond to a path in a topology file.

    If the kind of a node is unknown, the fields and classes of all node kinds are included.
    """

    keys: tuple[DeclaredKey, ...] = ()
    """The model fields that define the last key in the path."""
    models: tuple[Model, ...] = ()
    """The model classes that are allowed for the value at the path."""


def declarations_at(path: Path, *, has_kind: bool = True) -> Declarations:
    """Return the model fields and model classes for a path in a topology file.

    The result is empty if the path contains an unknown key. If `has_kind` is true, the path contains a node's
    kind after the node's name, as in pydantic's error locations. The path may omit a list index, because a
    file may contain a single item instead of a list.
    """
    steps = list(path)
    keys: tuple[DeclaredKey, ...] = ()
    models: tuple[Model, ...] = (Topology,)
    while steps:
        name = str(steps.pop(0))
        keys = tuple(declared_keys(model)[name] for model in models if name in declared_keys(model))
        if not keys:
            return Declarations()
        for container in keys[0].containers:
            if not steps:
                return Declarations(keys)
            if container is dict or isinstance(steps[0], int):
                del steps[0]
        models = tuple(dict.fromkeys(model for declared in keys for model in declared.models))
        if has_kind and name == "nodes" and steps:
            node = NODE_KINDS.get(str(steps.pop(0)))
            if node is not None and (not steps or steps[0] in declared_keys(node)):
                models = (node,)
    return Declarations(keys, models)
