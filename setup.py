"""Add the web UI to every build. All other settings are in pyproject.toml."""

import runpy
from pathlib import Path

from setuptools import setup
from setuptools.command.build_py import build_py

bundle = runpy.run_path("vswitchctl/web_ui/bundle.py")


class BuildWithWebUi(build_py):
    """Build the web UI with npm, unless the source tree already has a current build."""

    def run(self) -> None:
        super().run()
        # An editable installation runs from the source tree (setuptools, "Creating/Customizing Commands").
        root = Path() if self.editable_mode else Path(self.build_lib)
        try:
            bundle["install"](root / "vswitchctl/web_ui/static")
        except bundle["BuildError"] as error:
            # Everything else works without the web UI, and `vswitchctl ui` explains how to add it later.
            self.warn(f"this build has no web UI: {error}")


setup(cmdclass={"build_py": BuildWithWebUi})
