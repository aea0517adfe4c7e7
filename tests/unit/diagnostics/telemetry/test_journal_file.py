"""Events survive a restart, a crash and a full disk."""

from vswitchctl.diagnostics.telemetry.journal_file import JournalFile, saved_journal
from vswitchctl.model.views.events import EventKind, NewEvent


def event(text, kind=EventKind.PORT_UP):
    return NewEvent(kind, text, "site", "nodes/a", {"count": 1, "port": "p"})


def run(directory, *events, **options):
    file = JournalFile(directory, **options)
    file.journal.record(*events)
    file.close()
    return file.journal


def messages(journal, number=0):
    return [view.message for view in journal.after(number).events]


def test_events_and_numbers_continue_but_acl_lines_are_not_saved(tmp_path):
    with saved_journal(tmp_path) as old:
        old.record(event("a"), event("b"), event("packet", EventKind.ACL_LOG))
    new = run(tmp_path, event("c"))
    assert new.after(0).events[:2] == old.after(0).events[:2]
    assert messages(new) == ["a", "b", "c"]
    assert messages(new, old.last) == ["c"]
    assert messages(new, new.position(old.life, 1)) == ["b", "c"]
    assert new.counts() == {EventKind.PORT_UP: 1}
    assert (tmp_path / "events").stat().st_mode & 0o777 == 0o600


def test_a_subscriber_misses_no_new_event_wherever_a_crash_tears_the_file(tmp_path):
    old = run(tmp_path, event("a"), event("b"))
    whole = (tmp_path / "events").read_bytes()
    for length in (*range(0, len(whole), 23), *range(len(whole) - 4, len(whole))):
        (tmp_path / "events").write_bytes(whole[:length] + b"\0\xff")
        run(tmp_path, event("c"))
        new = run(tmp_path)
        assert messages(new, new.position(old.life, old.last))[-1:] == ["c"]


def test_the_files_are_bounded_and_the_loss_is_reported(tmp_path):
    for number in range(40):
        run(tmp_path, event(str(number)), max_bytes=1000)
    assert sum(file.stat().st_size for file in tmp_path.iterdir()) <= 2000
    lost, *kept = run(tmp_path).after(0).events
    assert [view.number for view in kept] == list(range(lost.fields["lost"] + 1, 41))


def test_events_are_saved_when_the_disk_has_room_again(tmp_path, caplog):
    file = JournalFile(tmp_path)
    (tmp_path / "events").symlink_to("/dev/full")
    file.journal.record(event("a"))
    assert file._save_new_events() and file._save_new_events(), "the write is retried"
    assert caplog.text.count("No space left on device") == 1
    (tmp_path / "events").unlink()
    assert file._save_new_events() is None, "an idle daemon has no timer"
    assert messages(run(tmp_path)) == ["a"]


def test_an_event_of_a_later_release_is_restored(tmp_path):
    run(tmp_path, event("a"), event("b"))
    file = tmp_path / "events"
    file.write_text(file.read_text().replace("port.up", "cable.bent", 1))
    run(tmp_path, event("c"))
    assert [view.kind for view in run(tmp_path).after(0).events] == ["cable.bent", "port.up", "port.up"]
