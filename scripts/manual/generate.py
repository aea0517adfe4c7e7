"""Write the pages of the manual that are generated from the code: python scripts/manual/generate.py

A test compares the committed pages with the output of this program.
"""

from pathlib import Path

from command_page import command_page
from event_page import event_page
from key_page import key_page
from metric_page import metric_page
from pipeline_page import pipeline_page
from route_page import route_page
from settings_page import settings_page

from vswitchctl.topology.schema import json_schema_text

CHECKOUT = Path(__file__).parents[2]

PAGES = {
    "docs/reference/commands.md": command_page,
    "docs/reference/events.md": event_page,
    "docs/reference/keys.md": key_page,
    "docs/reference/metrics.md": metric_page,
    "docs/reference/routes.md": route_page,
    "docs/reference/settings.md": settings_page,
    "vswitchctl/pipeline/PIPELINE.md": pipeline_page,
}


def main() -> None:
    for path, generate in PAGES.items():
        (CHECKOUT / path).write_text(generate(), encoding="utf-8")
    (CHECKOUT / "docs/topology.schema.json").write_text(json_schema_text(), encoding="utf-8")


if __name__ == "__main__":
    main()
