"""Write a topology file again in the styles in which people and programs write YAML."""

import json
import re

import yaml


def _dump(text, **options):
    return yaml.safe_dump(yaml.safe_load(text), sort_keys=False, width=1000, **options)


def _commented(text):
    """Put a numbered comment behind every line, and another one above every fifth line."""
    return "".join(
        f"{f'# above {number}, [é]{chr(10)}' if number % 5 == 0 else ''}{line}  # line {number}\n"
        for number, line in enumerate(text.splitlines())
    )


def _anchored(text):
    """Give equal mappings and lists one anchor, and let the later ones be aliases."""
    known = {}

    def share(value):
        if isinstance(value, dict):
            value = {key: share(item) for key, item in value.items()}
        elif isinstance(value, list):
            value = [share(item) for item in value]
        return known.setdefault(json.dumps(value), value)

    return _commented(yaml.safe_dump(share(yaml.safe_load(text)), sort_keys=False, width=1000))


def _merged(text):
    """Let the namespaces inherit their kind through a merge key."""
    text = text.replace("{kind: namespace,", "{<<: &ns {kind: namespace} ,", 1)
    return text.replace("{kind: namespace,", "{<<: *ns,")


STYLES = {
    "as written": lambda text: text,
    "windows": lambda text: "\ufeff" + text.rstrip("\n").replace("\n", "\r\n"),
    "block": lambda text: _commented(_dump(text, default_flow_style=False, indent=4, explicit_start=True)),
    "one line": lambda text: f"# above\n{_dump(text, default_flow_style=True).rstrip()}\t# behind\n",
    "json": lambda text: _commented(json.dumps(yaml.safe_load(text), indent=2)),
    "anchors": _anchored,
    "merge keys": _merged,
}


def comments_of(text):
    """Return the comments of a text whose values contain no '#', sorted."""
    return sorted(re.findall(r"#[^\r\n]*", text))
