"""The `meters` command, which lists the OpenFlow meters (rate limits) or QoS queues with their counters."""

from typing import Annotated
lazy from collections.abc import Sequence

import typer

from vswitchctl.cli.common import complete, context
from vswitchctl.cli.common.context import JsonOption
from vswitchctl.cli.common.output import console, print_json, print_views
from vswitchctl.model.entity_id import split_entity
lazy from vswitchctl.model.views.common import OnHost
lazy from vswitchctl.model.views.connections import MeterView, QueueView

METER_COLUMNS = ("BRIDGE", "METER", "FOR", "LIMIT", "BURST", "PACKETS", "DROPPED", "SOURCE")
QUEUE_COLUMNS = ("BRIDGE", "PORT", "QOS", "QUEUE", "FOR", "SETTINGS", "PACKETS", "BYTES", "OWNER")


def meters(
    ctx: typer.Context,
    bridge: complete.BridgeArgument = None,
    queues: Annotated[
        bool,
        typer.Option(
            "--queues",
            help=(
                "List the QoS queues of the ports instead of the meters. The list includes queues that "
                "other programs created."
            ),
        ),
    ] = False,
    host: complete.HostOption = None,
    json: JsonOption = False,
) -> None:
    """List the rate limits (meters) or QoS queues with their counters."""
    with context.client(ctx) as client:
        if queues:
            views = client.list("/queues", QueueView, bridge=bridge)
            if json:
                print_json(views)
            else:
                _print_rows(QUEUE_COLUMNS, [_queue_row(view) for view in views], views)
        else:
            limits = client.list("/meters", MeterView, bridge=bridge)
            if json:
                print_json(limits)
            else:
                _print_rows(METER_COLUMNS, [_meter_row(view) for view in limits], limits)


def _print_rows(columns: tuple[str, ...], rows: list[tuple[str, ...]], views: Sequence[OnHost]) -> None:
    if rows:
        print_views(columns, rows, views)
    else:
        console(err=True).print("no queues" if columns is QUEUE_COLUMNS else "no meters")


def _meter_row(view: MeterView) -> tuple[str, ...]:
    limit = f"{view.limits} {view.direction}: " if view.limits else ""
    unit = {"kbps": "kbit", "pps": "packets"}.get(view.unit, "")
    if len(view.bands) > 1:
        unit = ""  # The row then shows the whole configuration.
    return (
        view.bridge,
        str(view.id),
        "foreign" if view.foreign else split_entity(view.entity).name,
        f"{limit}{view.rate} {unit}/s" if unit else view.config,
        f"{view.burst} {unit}" if unit and view.burst else "",
        str(view.packets),
        str(view.dropped_packets),
        view.source or "",
    )


def _queue_row(view: QueueView) -> tuple[str, ...]:
    settings = " ".join(f"{name}={value}" for name, value in sorted(view.config.items()))
    return (
        view.bridge,
        view.port,
        view.qos,
        "" if view.queue is None else str(view.queue),
        split_entity(view.sender).name,
        settings,
        "" if view.packets is None else str(view.packets),
        "" if view.bytes is None else str(view.bytes),
        "foreign" if view.foreign else "vswitchctl",
    )
