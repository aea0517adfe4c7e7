"""The plug-in interface for network features, such as NAT.

Each folder in `vswitchctl/features/` is a feature. It contains optional files with fixed names, such as
`checks.py` for the validator (see docs/design/features.md). Each file exports its callbacks as `HOOKS`, and
is imported on first use.
"""

import pkgutil
from collections.abc import Mapping
from dataclasses import dataclass
from functools import cache
from importlib import import_module
from importlib.util import find_spec
from typing import Any, ClassVar

from vswitchctl.errors import InternalError

FEATURES_PACKAGE = "vswitchctl.features"


class Hooks:
    """The base class for the callbacks of a network feature, such as NAT.

    Each core component, such as the compiler, defines a subclass that lists the callbacks it supports.
    """

    module: ClassVar[str]
    """The name of the module that holds the hooks in each feature's folder, such as `checks`."""


@dataclass(frozen=True)
class Feature:
    """A network feature, such as NAT. `name` is the name of its folder."""

    name: str

    def load_hooks[EngineHooks: Hooks](self, hooks_class: type[EngineHooks]) -> EngineHooks | None:
        """Import and return this feature's hooks of the given class, or None if it defines none."""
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


def load_hooks[EngineHooks: Hooks](hooks_class: type[EngineHooks]) -> Mapping[str, EngineHooks]:
    """Return every feature's hooks of the given class, keyed and sorted by feature name.

    To avoid a circular import, do not call this while the module of `hooks_class` is being imported.
    """
    if hooks_class not in _loaded_hooks:
        hooks_by_feature = {}
        for feature in list_features():
            hooks = feature.load_hooks(hooks_class)
            if hooks is not None:
                hooks_by_feature[feature.name] = hooks
        _loaded_hooks[hooks_class] = hooks_by_feature
    return _loaded_hooks[hooks_class]
