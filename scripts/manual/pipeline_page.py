"""Generate the lists at the end of PIPELINE.md from the declarations of the tables and the stages."""

from operator import attrgetter
from pathlib import Path

from markup import escape, table

import vswitchctl.pipeline
from vswitchctl.pipeline.stages import Stage
from vswitchctl.pipeline.tables import BY_ID, TABLES

DOCUMENT = Path(vswitchctl.pipeline.__file__).with_name("PIPELINE.md")

HEADING = "## The tables"
"""The text before this heading is written by hand, and stays as it is."""

INTRODUCTION = """\
`vswitchctl/pipeline/tables.py` declares what the flows of each table may match and set, and which tables may
follow. The docstrings in `openflow_apps/` give the reasons for the flows."""

NOTICE = """\
<!-- Do not edit the last two sections. Edit vswitchctl/pipeline/tables.py or stages.py, and run: \
python scripts/manual/generate.py -->"""


def pipeline_page() -> str:
    written, _ = DOCUMENT.read_text(encoding="utf-8").split(f"\n\n{HEADING}\n")
    ordered = sorted(TABLES, key=attrgetter("id"))
    table_rows = [(str(one.id), one.name, escape(one.purpose)) for one in ordered]
    stage_rows = [
        (f"`{stage.name}`", BY_ID[stage.entry_id].name, ", ".join(map(str, stage.free_ids)))
        for stage in Stage
    ]
    paragraphs = [
        written,
        HEADING,
        INTRODUCTION,
        table(("Number", "Name", "Purpose"), table_rows),
        "## Free table numbers",
        table(("Stage", "First built-in table", "Numbers for inserted tables"), stage_rows),
        NOTICE,
    ]
    return "\n\n".join(paragraphs) + "\n"
