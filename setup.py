"""Add the graph library of the web UI to every build. All other settings are in pyproject.toml."""

import runpy
from pathlib import Path

from setuptools import setup
from setuptools.command.build_py import build_py

graph_library = runpy.run_path("vswitchctl/page/graph_library.py")


class BuildWithWebUi(build_py):
    """Download the library with npm, unless the source tree already has it."""

    def run(self) -> None:
        super().run()
        # An editable installation runs from the source tree (setuptools, "Creating/Customizing Commands").
        root = Path() if self.editable_mode else Path(self.build_lib)
        try:
            graph_library["install"](root / "vswitchctl/page/static/vendor")
        except graph_library["DownloadError"] as error:
            # Everything else works without the library, and `vswitchctl ui` explains how to add it later.
            self.warn(f"this build has no web UI: {error}")


setup(cmdclass={"build_py": BuildWithWebUi})
