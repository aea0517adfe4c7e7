"""When a single host renews its certificate, and which files it leaves alone."""

from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path

import pytest

from tests.support.aged_certificates import issue_aged
from vswitchctl.pki import authority, pem, renewal
from vswitchctl.pki.directory import Directory
from vswitchctl.pki.private_file import write_private
from vswitchctl.pki.renewal import renew_if_due


@pytest.fixture
def pki(tmp_path: Path) -> Directory:
    directory = Directory(tmp_path / "pki")
    authority.init(directory)
    return directory


def changed_files(pki: Directory) -> list[str]:
    before = {file: file.read_bytes() for file in pki.path.iterdir()}
    renew_if_due(pki)
    return [file.name for file in pki.path.iterdir() if file.read_bytes() != before.get(file)]


@pytest.mark.parametrize(("age", "days"), [(270, 397), (900, 397), (-30, 397), (7, 9)])
def test_only_the_dates_change_and_only_once(pki: Directory, age: int, days: int) -> None:
    issue_aged(pki, age, days)
    old = pki.certificate.read_text()
    assert changed_files(pki) == ["host.crt"]
    new = pki.certificate.read_text()
    assert pem.is_valid_now(new) and pem.days_left(new) in (days - 1, days)
    assert pem.is_issued_by(new, pki.ca.read_text()) and pem.have_same_key(new, old)
    assert list(pem.load(new).extensions) == list(pem.load(old).extensions)
    assert changed_files(pki) == []


def test_a_rotation_during_a_renewal_leaves_a_matching_pair(
    pki: Directory, monkeypatch: pytest.MonkeyPatch
) -> None:
    issue_aged(pki, 390)
    old_key = pki.key.read_text()
    with ThreadPoolExecutor(1) as thread:

        def write_after_rotation(path: Path, content: bytes) -> None:
            wait([thread.submit(authority.rotate, pki, "hv1")], timeout=0.1)
            write_private(path, content)

        monkeypatch.setattr(renewal, "write_private", write_after_rotation)
        renew_if_due(pki)
    assert pki.key.read_text() != old_key
    assert authority.matches_key(pem.load(pki.certificate.read_text()), pki.key)


def test_a_young_certificate_stays(pki: Directory) -> None:
    issue_aged(pki, 260)
    assert changed_files(pki) == []


def test_a_clock_that_was_reset_does_not_replace_a_good_certificate(
    pki: Directory, monkeypatch: pytest.MonkeyPatch
) -> None:
    issue_aged(pki, -30)
    monkeypatch.setattr(renewal, "_is_clock_behind", lambda now: True)
    assert changed_files(pki) == []


def test_a_certificate_does_not_outlive_its_ca(tmp_path: Path) -> None:
    pki = Directory(tmp_path)
    authority.init(pki, days=100)
    issue_aged(pki, 390)
    assert changed_files(pki) == ["host.crt"]
    assert pem.days_left(pki.certificate.read_text()) in (98, 99)
    assert changed_files(pki) == []


@pytest.mark.parametrize("case", ["other CA", "own CA", "link", "no CA key", "other key", "damaged"])
def test_the_certificate_of_a_user_is_never_touched(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, case: str
) -> None:
    pki = Directory(tmp_path / "pki")
    with monkeypatch.context() as patch:
        if case == "own CA":
            patch.setattr(authority, "CA_NAME", "Example CA")
        authority.init(pki)
    issue_aged(pki, 390)
    if case == "other CA":
        pki.ca.unlink()
        pki.ca_key.unlink()
        authority.init(pki)
    elif case == "link":
        pki.certificate.symlink_to(pki.certificate.rename(tmp_path / "site.crt"))
    elif case == "no CA key":
        pki.ca_key.unlink()
    elif case == "other key":
        pki.key.write_text(pem.create_key())
    elif case == "damaged":
        pki.certificate.write_bytes(b"\xff")
    assert changed_files(pki) == []
