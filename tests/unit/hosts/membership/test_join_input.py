"""Check the tokens, names and settings that the `cluster` commands read and write."""

import ssl
from pathlib import Path

import pytest

from vswitchctl import config_file
from vswitchctl.errors import UserError
from vswitchctl.hosts.membership.join_token import JoinToken, decode_token
from vswitchctl.hosts.membership.setup import check_host_name
from vswitchctl.pki import pem


def test_every_truncated_token_is_refused() -> None:
    token = JoinToken("hv2", "secret", "ab" * 32, (("192.0.2.1", 6645), ("2001:db8::1", 6645)))
    text = token.encode()
    assert decode_token(f"{text}\n") == token
    for length in range(len(text)):
        with pytest.raises(UserError, match="incomplete"):
            decode_token(text[:length])


@pytest.mark.parametrize("name", ["", "192.0.2.1", "hv 1", "hv1\n", "x" * 64])
def test_an_invalid_host_name_is_refused(name: str) -> None:
    with pytest.raises(UserError, match="not a valid host name"):
        check_host_name(name)


def test_an_identity_is_one_certificate_for_the_invited_name() -> None:
    key = pem.create_key()
    identity = pem.create_identity(key, "hv2")
    ca = pem.create_ca(key)
    pem.check_identity(identity, "hv2")
    for invalid in (pem.create_identity(key, "hv1"), ca, identity + ca, "text"):
        with pytest.raises(UserError):
            pem.check_identity(invalid, "hv2")


@pytest.mark.filterwarnings("ignore")  # The library warns of some invalid values.
def test_an_identity_with_any_damaged_byte_is_refused() -> None:
    data = ssl.PEM_cert_to_DER_cert(pem.create_identity(pem.create_key(), "hv2"))
    for index in range(len(data) - 100):  # The last bytes hold the signature.
        for bits in (0x01, 0x02, 0x0F, 0x80):
            damaged = data[:index] + bytes([data[index] ^ bits]) + data[index + 1 :]
            with pytest.raises(UserError):
                pem.check_identity(ssl.DER_cert_to_PEM_cert(damaged), "hv2")


def test_saving_settings_keeps_the_other_lines(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    file = tmp_path / "vswitchctl.conf"
    file.write_text("#host = hv1\nVSWITCHCTL_PEER_LISTEN=192.0.2.9\nlog_level = DEBUG # temporary")
    monkeypatch.setenv(config_file.VARIABLE, str(file))
    config_file.save({"host": "hv2", "peer_listen": "192.0.2.2"}, {})
    assert (
        file.read_text()
        == "#host = hv1\nlog_level = DEBUG # temporary\nhost = hv2\npeer_listen = 192.0.2.2\n"
    )
