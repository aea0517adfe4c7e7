"""Merge the CycloneDX lists of cyclonedx-py and npm into one for a package. The script `write` runs this."""

import argparse
import json
import re
import sys
from pathlib import Path
from typing import Any

from cyclonedx.schema import SchemaVersion
from cyclonedx.validation.json import JsonStrictValidator

Json = dict[str, Any]

BUNDLER = re.compile(r"@?esbuild[@/]")
"""The web UI lists esbuild as a dependency so that pip can build it, but no package contains esbuild."""

PRODUCTS = {
    "python": "python:python",
    "libexpat": "libexpat_project:libexpat",
    "openssl": "openssl:openssl",
}
"""The vendor and product in NIST's CPE dictionary, by which scanners find the advisories of C code."""


def add_library(bom: Json, component: Json, dependencies: list[str]) -> None:
    bom["components"].append(component)
    bom["dependencies"].append({"ref": component["bom-ref"], "dependsOn": dependencies})


def add_web_ui(bom: Json, web_ui: Json) -> list[str]:
    """Add the libraries from npm's list, and return the references of those that the web UI uses directly."""
    needs = {}
    for entry in web_ui["dependencies"]:
        needs[entry["ref"]] = [ref for ref in entry["dependsOn"] if not BUNDLER.match(ref)]
    for component in web_ui["components"]:
        if not BUNDLER.match(component["bom-ref"]):
            add_library(bom, component, needs[component["bom-ref"]])
    return needs[web_ui["metadata"]["component"]["bom-ref"]]


def add_manual(bom: Json, licenses: str) -> list[str]:
    """Add the libraries of the manual's site, and return their references. No lock of npm has them."""
    references = []
    for name, version in re.findall(r"^==== (\S+) (\S+) ====$", licenses, re.MULTILINE):
        reference = f"{name}@{version}"
        component = {
            "bom-ref": reference,
            "type": "library",
            "name": name,
            "version": version,
            "purl": f"pkg:npm/{reference}",
        }
        add_library(bom, component, [])
        references.append(reference)
    return references


def add_interpreter(bom: Json, pins: str) -> list[str]:
    """Add Python and the libraries that come with it, and return their references."""
    references = []
    for pin in pins.splitlines():
        name, version, build, checksum = pin.split()
        purl = f"pkg:conda/{name}@{version}?build={build}&channel=conda-forge"
        component = {
            "bom-ref": purl,
            "type": "platform" if name == "python" else "library",
            "name": name,
            "version": version,
            "purl": purl,
            "hashes": [{"alg": "SHA-256", "content": checksum}],
        }
        if name in PRODUCTS:
            component["cpe"] = f"cpe:2.3:a:{PRODUCTS[name]}:{version}:*:*:*:*:*:*:*"
        add_library(bom, component, [])
        references.append(purl)
    return references


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("version")
    for name in ("python", "web_ui", "manual_licenses", "interpreter", "output"):
        parser.add_argument(name, type=Path)
    arguments = parser.parse_args()

    # The list of cyclonedx-py is the base, because npm's list has a random number and the present time.
    bom = json.loads(arguments.python.read_bytes())
    web_ui = json.loads(arguments.web_ui.read_bytes())
    package = bom["metadata"]["component"]
    package["version"] = arguments.version
    for tool in web_ui["metadata"]["tools"]:
        entry = {"type": "application", "name": tool["vendor"], "version": tool["version"]}
        bom["metadata"]["tools"]["components"].append(entry)
    (needs,) = [entry for entry in bom["dependencies"] if entry["ref"] == package["bom-ref"]]
    needs["dependsOn"] += add_web_ui(bom, web_ui)
    needs["dependsOn"] += add_manual(bom, arguments.manual_licenses.read_text(encoding="utf-8"))
    needs["dependsOn"] += add_interpreter(bom, arguments.interpreter.read_text(encoding="utf-8"))

    text = json.dumps(bom, indent=2, sort_keys=True) + "\n"
    error = JsonStrictValidator(SchemaVersion.V1_5).validate_str(text)
    if error:
        sys.exit(f"merge: the list for {arguments.output} is not valid CycloneDX: {error}")
    arguments.output.write_text(text, encoding="utf-8")


if __name__ == "__main__":
    main()
