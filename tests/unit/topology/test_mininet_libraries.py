"""`import mininet` uses the libraries of the distribution's Python, which is not that of vswitchctl."""

import subprocess
from pathlib import Path

import pytest

from tests.support.mininet_labs.importing import imported, refusal, script


@pytest.fixture
def user_site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Return the directory into which the distribution's pip installs with --user."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))
    command = ["/usr/bin/python3", "-c", "import site; print(site.getusersitepackages())"]
    directory = Path(subprocess.check_output(command, text=True).strip())
    directory.mkdir(parents=True)
    return directory


def test_a_script_finds_what_the_pip_of_the_distribution_has_installed(user_site: Path) -> None:
    (user_site / "course.py").write_text("HOSTS = 3\n")
    script("import course\nMininet(SingleSwitchTopo(course.HOSTS)).start()")
    assert "h3" in imported("lab.py").nodes


def test_a_module_for_another_python_is_named_although_its_package_hides_the_error(user_site: Path) -> None:
    package = user_site / "arrays"
    package.mkdir()
    (package / "_core.cpython-311-x86_64-linux-gnu.so").touch()
    (package / "__init__.py").write_text(
        "try:\n    import arrays._core\nexcept ImportError:\n    raise ImportError('reinstall arrays')\n"
    )
    script("import arrays\nMininet(SingleSwitchTopo(2)).start()")
    message = refusal("lab.py")
    assert "the module arrays._core was compiled for Python 3.11, but vswitchctl runs Python 3.15" in message
    assert "--python-version 3.15" in message
