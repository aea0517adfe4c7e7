"""Tells the user where the import stopped, and how the result differs from the lab under Mininet."""

from collections.abc import Iterator
from pathlib import Path
from typing import Final

from vswitchctl.shell_words import shell_word
from vswitchctl.topology.formats.mininet_import.recording import Action, Recording
from vswitchctl.topology.formats.mininet_import.remote_controllers import complete_address
from vswitchctl.topology.formats.mininet_import.replay import Replay, changes_network, commands
from vswitchctl.topology.formats.mininet_import.set_up import SetUp
from vswitchctl.topology.similar_names import list_some

_KEEP_MININET: Final = (
    "to run the experiment unchanged, keep Mininet itself. Its remote controller can be: "
    "vswitchctl app run --listen {address} APP"
)


def write_notes(recording: Recording, set_up: SetUp, replay: Replay, commands_file: str) -> Iterator[str]:
    yield from _about_the_set_up(recording, set_up)
    for text, owners in recording.remarks.items():
        yield _with_owners(text, owners)
    for thing, owners in recording.omitted.items():
        yield _with_owners(f"not carried over: {thing}", owners)
    if commands_file:
        yield from _about_the_script(set_up, replay, shell_word(Path(commands_file)))
    elif commands(replay.saved + replay.commented):
        yield "to get the commands and ARP entries of the hosts as a script, add --commands FILE"
    runs_programs = recording.stop.network == "stops" and replay.has_background_work
    if set_up.experiment or replay.reason or runs_programs or recording.stop.network == "unknown":
        addresses = (switch.controller for switch in recording.switches.values() if switch.controller)
        yield _KEEP_MININET.format(address=complete_address(next(addresses, "tcp:127.0.0.1")))


def _with_owners(text: str, owners: list[str]) -> str:
    named = [owner for owner in dict.fromkeys(owners) if owner]
    return f"{text} ({list_some(named)})" if named else text


def _about_the_set_up(recording: Recording, set_up: SetUp) -> Iterator[str]:
    if set_up.experiment:
        first, *later = set_up.experiment
        yield f"the file has the set-up, which ends before {first.place}, where the script {first.text}"
        measurements: dict[str, str] = {}
        changes: dict[str, str] = {}
        for step in later:
            if step.action == Action.MEASURE:
                measurements.setdefault(step.text, step.place)
            elif step.action == Action.CHANGE_NETWORK:
                changes.setdefault(step.text, step.place)
            elif changes_network(step, set_up) and step.place not in (first.place, *changes.values()):
                changes.setdefault(f"runs '{step.text.strip()}'", step.place)
        for events in filter(None, (changes, measurements)):
            listed = list_some([f"{text} ({place})" for text, place in events.items()])
            yield f"after the set-up, the script {listed}"
    elif recording.stop.place:
        stop = recording.stop
        yield f"the file has the set-up, which ends at {stop.place}, where the script {stop.event}"
    unknown = [f"{step.text} ({step.place})" for step in set_up.remaining if step.action == Action.UNKNOWN]
    if unknown:
        listed = list_some(list(dict.fromkeys(unknown)))
        yield f"the set-up may differ under Mininet, because the import runs nothing and the script {listed}"


def _about_the_script(set_up: SetUp, replay: Replay, file: str) -> Iterator[str]:
    for step in replay.saved:
        if changes_network(step, set_up):
            yield f"the daemon restores what the file says, and may undo '{step.text}' ({step.node})"
    if commented := commands(replay.commented):
        yield (
            f"the commands from {commented[0].place} on are comments in {file}, because they may depend on a "
            f"step that it cannot repeat: {replay.reason}"
        )
    if replay.has_background_work and replay.ends != "nothing":
        yield f"{file} stops the hosts' jobs at its end. To keep them, change its last line to: leave nothing"
    if replay.saved:
        when = "after 'apply' and before you start an app"
        yield f"{when}, read this file and run it in the sandbox or as root: sh {file} &"
