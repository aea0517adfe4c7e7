"""Two releases of one commit are identical, and a list names what the package contains.

These tests need the package registries, so they do not run in scripts/isolated.
"""

import json
import os
import re
import shutil
import subprocess
import zipfile
from importlib.metadata import distributions
from pathlib import Path

import pytest

from scripts.runner.trees import working_tree
from tests.support.git import commit_all, git
from tests.support.paths import ROOT
from vswitchctl import __version__

pytestmark = pytest.mark.timeout(3600)

VERSIONS = """
import decimal, platform, pyexpat, ssl
print(platform.python_version(), ssl.OPENSSL_VERSION.split()[1])
print(pyexpat.EXPAT_VERSION.removeprefix("expat_"), decimal.__libmpdec_version__)
"""


def build(checkout: Path, script: str, output: Path, umask: int = 0o022, **variables: str) -> None:
    environment = os.environ | {"VSWITCHCTL_VENV": f"{checkout}/.venv"} | variables
    subprocess.run([checkout / script, output], env=environment, umask=umask, check=True)


@pytest.fixture(scope="module")
def repository(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return a repository whose only commit has the present source."""
    directory = tmp_path_factory.mktemp("repository")
    for name in working_tree(ROOT):
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / name, directory / name, follow_symlinks=False)
    git(directory, "init")
    commit_all(directory)
    return directory


@pytest.fixture(scope="module")
def release(repository: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("release")
    build(repository, "scripts/release", directory)
    return directory


def package_in(directory: Path) -> Path:
    (package,) = directory.glob(f"vswitchctl_{__version__}+git1.*.deb")
    return package


@pytest.mark.soak
def test_a_build_in_another_folder_is_identical(repository: Path, release: Path, tmp_path: Path) -> None:
    clone = tmp_path / "a/longer/path"
    subprocess.run(["git", "clone", "--quiet", repository, clone], umask=0o077, check=True)
    other_user = {"umask": 0o077, "TZ": "JST-9", "LC_ALL": "C", "COLUMNS": "50"}
    build(clone, "scripts/release", tmp_path / "again", **other_user)
    assert (tmp_path / "again/SHA256SUMS").read_text() == (release / "SHA256SUMS").read_text()

    # Both builds have shared the cached libraries, so download and compile those again.
    without_caches = {"VSWITCHCTL_CACHE": str(tmp_path / "cache"), "PIP_NO_CACHE_DIR": "1"}
    build(clone, "scripts/package", tmp_path / "uncached", **other_user, **without_caches)
    uncached = package_in(tmp_path / "uncached")
    subprocess.run(["cmp", uncached, release / uncached.name], check=True)


def test_the_checksums_cover_a_wheel_the_package_and_its_list(release: Path) -> None:
    checked = subprocess.check_output(["sha256sum", "--check", "SHA256SUMS"], cwd=release, text=True)
    (wheel,) = release.glob(f"vswitchctl-{__version__}-1.*-py3-none-any.whl")
    package = package_in(release)
    expected = {wheel.name, package.name, package.with_suffix(".cdx.json").name}
    assert set(re.findall(r"(.*): OK", checked)) == expected
    with zipfile.ZipFile(wheel) as archive:
        built = {"vswitchctl/web_ui/static/main.js", "vswitchctl/web_ui/manual_site/index.html"}
        assert built <= set(archive.namelist())


def test_a_list_names_the_libraries_of_its_package(release: Path, tmp_path: Path) -> None:
    package = package_in(release)
    subprocess.run(["dpkg-deb", "--extract", package, tmp_path], check=True)
    bom = json.loads(package.with_suffix(".cdx.json").read_text())
    assert f"_{bom['metadata']['component']['version']}_" in package.name

    def listed(registry: str) -> set[tuple[str, str]]:
        components = [one for one in bom["components"] if one["purl"].startswith(f"pkg:{registry}/")]
        return {(one["name"], one["version"]) for one in components}

    (site_packages,) = tmp_path.glob("usr/lib/vswitchctl/lib/*/site-packages")
    installed = {(one.name, one.version) for one in distributions(path=[str(site_packages)])}
    assert listed("pypi") == installed - {("vswitchctl", __version__)}

    def licensed(part: str) -> set[tuple[str, str]]:
        text = (tmp_path / f"usr/share/doc/vswitchctl/{part}-licenses.txt").read_text()
        return set(re.findall(r"^==== (\S+) (\S+) ====$", text, re.MULTILINE))

    assert listed("conda") == licensed("python")
    versions = dict(listed("conda"))
    printed = subprocess.check_output(
        [tmp_path / "usr/lib/vswitchctl/bin/python3", "-Bc", VERSIONS], text=True
    )
    assert printed.split() == [versions[name] for name in ("python", "openssl", "libexpat", "libmpdec")]

    bundled = licensed("web-ui") | licensed("manual")
    assert {"preact", "lunr"} <= dict(bundled).keys()
    assert bundled <= listed("npm")
    assert {"esbuild", "typescript"}.isdisjoint(dict(listed("npm")))
