"""A pytest plugin that puts each test into one tier.

The marker of a test (`quick`, `ci` or `full`) names the smallest tier that includes the test.
`--tier` selects a tier together with the tiers before it. docs/design/write-tests.md says what belongs where.
"""

import pytest

from scripts.runner.units import QUICK_FOLDERS, TIERS


def pytest_addoption(parser):
    parser.addoption(
        "--tier",
        choices=TIERS,
        help="Run this tier and the tiers before it. Default: full if you name a path, and quick otherwise.",
    )


def selected_tier(config):
    names_no_path = config.args_source is pytest.Config.ArgsSource.TESTPATHS
    return config.option.tier or ("quick" if names_no_path else "full")


def pytest_report_header(config):
    return f"tier: {selected_tier(config)}"


def pytest_ignore_collect(collection_path, config):
    """Save the quick tier from importing the folders that have no test for it."""
    is_top_level = collection_path.parent == config.rootpath / "tests"
    if selected_tier(config) == "quick" and is_top_level and collection_path.name not in QUICK_FOLDERS:
        return True
    return None  # Other plugins may still ignore the path.


def declared_tier(item):
    """Return the tier that a marker names. The marker of a test overrides the marker of its file."""
    return next((marker.name for marker in item.iter_markers() if marker.name in TIERS), None)


def folder_tier(item):
    folders = item.path.relative_to(item.config.rootpath).parent.parts
    return "quick" if set(folders) & set(QUICK_FOLDERS) else "full"


@pytest.hookimpl(tryfirst=True)  # `-m` must see the markers that are added here.
def pytest_collection_modifyitems(config, items):
    selected, deselected = [], []
    for item in items:
        tier = declared_tier(item)
        if tier is None:
            tier = folder_tier(item)
            item.add_marker(tier)
        if tier == "quick" and folder_tier(item) != "quick":
            raise pytest.UsageError(f"{item.nodeid} is in a folder that the quick tier does not search.")
        if tier != "full" and item.get_closest_marker("alone"):
            raise pytest.UsageError(
                f"{item.nodeid} is in the {tier} tier, but has the marker `alone`. "
                "A test that measures a rate or a time belongs in the full tier: add @pytest.mark.full."
            )
        is_selected = TIERS.index(tier) <= TIERS.index(selected_tier(config))
        (selected if is_selected else deselected).append(item)
    config.hook.pytest_deselected(items=deselected)
    items[:] = selected
