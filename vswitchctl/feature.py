"""The interface between the network features and the engines, such as the validator and the compiler.

A feature is a folder in `vswitchctl/features/`. Each engine reserves a file name, such as `checks.py` or
`compile.py`. A feature's file with that name defines `HOOKS`, an instance of the engine's subclass of
`Hooks`. A feature has only the files that it needs, and is not registered anywhere else.

An engine imports these files only when it first needs them. For example, `vswitchctl validate` does not
import `runtime.py` and its drivers. docs/design/features.md lists the reserved file names.
"""

from __future__ import annotations

import pkgutil
from collections.abc import Mapping
from dataclasses import dataclass
from functools import cache
from importlib import import_module
from importlib.util import find_spec
from typing import Any, ClassVar, TypeVar

from vswitchctl.errors import InternalError

FEATURES_PACKAGE = "vswitchctl.features"


class Hooks:
    """The functions that a feature supplies to one engine. Each engine defines a subclass."""

    module: ClassVar[str]
    """The name of the module in which each feature defines these hooks, such as `checks`."""


EngineHooks = TypeVar("EngineHooks", bound=Hooks)


@dataclass(frozen=True)
class Feature:
    """A network feature, such as NAT. `name` is the name of its folder."""

    name: str

    def load_hooks(self, hooks_class: type[EngineHooks]) -> EngineHooks | None:
        """Return the feature's hooks for one engine, or None if the feature has no file for that engine."""
        module_name = f"{FEATURES_PACKAGE}.{self.name}.{hooks_class.module}"
        if find_spec(module_name) is None:
            return None
        hooks = getattr(import_module(module_name), "HOOKS", None)
        if not isinstance(hooks, hooks_class):
            raise InternalError(f"{module_name} must define HOOKS as an instance of {hooks_class.__name__}")
        return hooks


@cache
def list_features() -> tuple[Feature, ...]:
    """Return all features in alphabetical order."""
    modules = pkgutil.iter_modules(import_module(FEATURES_PACKAGE).__path__)
    return tuple(Feature(name) for name in sorted(module.name for module in modules if module.ispkg))


_loaded_hooks: dict[type[Hooks], Mapping[str, Any]] = {}


def load_hooks(hooks_class: type[EngineHooks]) -> Mapping[str, EngineHooks]:
    """Return the hooks of all features for one engine, by feature name and in alphabetical order.

    Do not call this function while the engine is being imported, because the features import the engine.
    """
    if hooks_class not in _loaded_hooks:
        _loaded_hooks[hooks_class] = {
            feature.name: hooks
            for feature in list_features()
            if (hooks := feature.load_hooks(hooks_class)) is not None
        }
    return _loaded_hooks[hooks_class]
