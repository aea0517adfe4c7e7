"""Write the result of a command as YAML, for the option `-o yaml`."""

import re

import yaml
from pydantic_core import to_jsonable_python

from vswitchctl.runtime.control_characters import needs_escaping


class _Dumper(yaml.SafeDumper):
    """A dumper that also quotes the strings that only YAML 1.2 reads as numbers, such as the ID 12e45678."""


_Dumper.add_implicit_resolver(
    "tag:yaml.org,2002:float",
    re.compile(r"(?:[-+]?(?:\.[0-9]+|[0-9]+(?:\.[0-9]*)?)(?:[eE][-+]?[0-9]+)?|0o[0-7]+)$"),
    list("-+.0123456789"),
)


def yaml_text(value: object) -> str:
    """Return a YAML document with the same data as the JSON form of the value."""
    data = to_jsonable_python(value)
    text = yaml.dump(data, Dumper=_Dumper, sort_keys=False, allow_unicode=True)
    # An escape sequence keeps its meaning only in double quotes, so PyYAML must write it itself.
    return yaml.dump(data, Dumper=_Dumper, sort_keys=False) if needs_escaping(text) else text
