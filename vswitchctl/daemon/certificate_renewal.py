"""Keep the certificate of a single host valid. The hosts of a cluster get theirs from `membership`."""

import logging
from typing import Final

from vswitchctl.errors import UserError
from vswitchctl.pki.directory import Directory
from vswitchctl.runtime.worker import Worker
from vswitchctl.settings import Settings
lazy from vswitchctl.pki.renewal import renew_if_due

LOG = logging.getLogger(__name__)

CHECK_INTERVAL: Final = 3600.0
"""The worker does not sleep until the renewal is due, because the clock or the certificate can change."""


class CertificateRenewal(Worker):
    """Renews the certificate on the disk. The API loads it at the next TLS handshake."""

    def __init__(self, settings: Settings) -> None:
        super().__init__("renew the certificate", self._check)
        self._settings = settings

    def _check(self) -> float | None:
        if self._settings.peer_listen or self._settings.has_joined_cluster:
            return None
        pki = Directory(self._settings.pki_dir)
        if pki.ca_key.exists():
            _renew(pki)
        return CHECK_INTERVAL


def _renew(pki: Directory) -> None:
    try:
        expires = renew_if_due(pki)
    except (UserError, OSError) as error:  # `doctor` warns if this lasts until the certificate's last month.
        LOG.warning("cannot renew the certificate %s: %s", pki.certificate, error)
        return
    if expires is not None:
        LOG.info("renewed the certificate %s until %s", pki.certificate, expires.date())
