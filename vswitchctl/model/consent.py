"""Class every warning code, and write and read the values with which a user accepts a harm.

A value is either a code, or a code with a digest of each accepted object, as in 'lan-cut-off:1f0c9a2e'.
`changes/harms/__init__.py` explains the mechanism.
"""

from collections.abc import Iterable, Iterator
from typing import Final, Protocol

from vswitchctl.errors import ConsentRequired, UserError
from vswitchctl.runtime.grouping import group_by
from vswitchctl.runtime.plurals import counted

NEEDS_CONSENT: Final = frozenset(
    {
        "acls-dropped",
        "default-changed",
        "firewall-bypassed",
        "host-route-overlaps",
        "lan-address-in-use",
        "lan-cut-off",
        "lan-ipv6-ends",
        "no-working-path",
        "static-host-replaced",
        "vm-disconnected",
        "vm-mtu-changes",
        "vm-rejoins",
        "vm-renumbered",
        "vm-starts-unfiltered",
    }
)
"""The harm hits something that the change does not name. Each of these codes has a `Harm`."""

ASKED_FOR: Final = frozenset(
    {
        # The change names the object that loses protection, or the key that takes it away.
        "audit-mode",
        "default-deny-ends",
        "dns-forwarding-changes",
        "encryption-ends",
        "external-bridge",
        "hook-installed",
        "host-network-opens",
        "mirror-between-tenants",
        "number-reused",
        "outside-shrinks",
        "own-controller",
        "sflow-between-tenants",
        "sflow-unencrypted",
        "unprotected-controller",
        "vm-limit-lost",
        "vpn-port",
        # The change names the object that loses traffic or data.
        "audit-ends",
        "audit-record-lost",
        "controller-loop",
        "controller-ports",
        "encryption-begins",
        "exit-moves",
        "host-addresses-move",
        "host-lan-hidden",
        "lan-shared",
        "mirror-ends",
        "processes-stranded",
        "redundancy-removed",
        "route-displaced",
        "search-domain-hidden",
        "sflow-load",
        "tokens-revoked",
        # A restore asks for the whole state of its backup.
        "address-taken",
        "file-text-lost",
        "host-not-adopted",
        "host-renamed",
        "hosts-missing",
        "node-migrated",
        "topologies-destroyed",
        "vm-name-ambiguous",
        "vpn-keys-unchecked",
    }
)

HARMLESS: Final = frozenset(
    {
        # Something that the file asks for will not work, but nothing that works is lost.
        "datapath-limit",
        "device-missing",
        "dnsmasq-missing",
        "firewall-drops",
        "forward-blocked",
        "host-address-missing",
        "libvirt-network-blocked",
        "libvirt-network-failed",
        "mirror-cannot-follow",
        "no-default-route",
        "pending",
        "reservation-yields",
        "sflow-no-route",
        "text-not-stored",
        "validation",
        "vm-mtu-too-large",
        "vpn-key-left-out",
        "wireguard-failed",
        # The fault is already there. A change that would add it is refused outright.
        "assertion",
        "checksum-offload",
        "host-address-unreachable",
        "vm-renamed",
        "vm-unprotected",
        # The answer is incomplete.
        "firewall-unknown",
        "history-unreachable",
        "host-unreachable",
        "lan-not-asked",
        "redundancy-unknown",
        "switch-unchecked",
        "switch-unreachable",
        # The warning describes the site, a capture or a suggestion, and comes from no change.
        "acl-shared",
        "autostart",
        "boot-service",
        "certificates",
        "connection-limits",
        "connection-table",
        "connections-of-an-interface",
        "daily-backup",
        "dns-rules",
        "doubled",
        "firewall",
        "host-protection",
        "invalid-dropped",
        "member-unreachable",
        "members",
        "network-configuration",
        "non-ip-dropped",
        "packets-missing",
        "permissions",
        "ports-uncovered",
        "ports-widened",
        "protection",
        "record-full",
        "record-incomplete",
        "renamed",
        "reports",
        "revocation-pending",
        "rule-overridden",
        "server-without-host",
        "split-brain",
        "stateless-rules",
        "too-few-members",
        "too-many-rules",
        "unconfirmed",
    }
)
"""No change causes harm by these. That also holds for each check of `doctor`, whose name is its code."""

_MAX_LISTED: Final = 3


class Harmful(Protocol):
    """The fields of a warning that needs consent."""

    @property
    def code(self) -> str: ...

    @property
    def consent(self) -> str: ...

    @property
    def text(self) -> str: ...


class Consent:
    """The harms that a user accepts for one change."""

    def __init__(self, values: Iterable[str] = ()) -> None:
        """Raise UserError for a code that no change needs."""
        self._accepted = frozenset(_split(values))

    def covers_code(self, code: str) -> bool:
        """Check whether the harm with this code is accepted, whatever it hits."""
        return code in self._accepted

    def require(self, warnings: Iterable[Harmful]) -> None:
        """Raise ConsentRequired unless each warning that needs consent has it."""
        missing = [
            warning
            for warning in warnings
            if warning.consent and self._accepted.isdisjoint((warning.code, warning.consent))
        ]
        if missing:
            raise _refusal(missing)


def exact_values(warnings: Iterable[Harmful]) -> list[str]:
    """Return the values that accept the harm of these warnings and no other, in a form that fits a URL."""
    harms = group_by((warning for warning in warnings if warning.consent), lambda warning: warning.code)
    values = []
    for code, of_code in harms.items():
        digests = {warning.consent.partition(":")[2] for warning in of_code}
        values.append(f"{code}:{'.'.join(sorted(digests))}")
    return values


def accept_options(warnings: Iterable[Harmful]) -> str:
    """Return the options of the command line that accept these warnings."""
    codes = {warning.code for warning in warnings if warning.consent}
    return " ".join(f"--accept {code}" for code in sorted(codes))


def _split(values: Iterable[str]) -> Iterator[str]:
    """Yield each bare code, and one value for each digest."""
    for value in values:
        code, colon, digests = value.partition(":")
        if code not in NEEDS_CONSENT:
            raise UserError(
                f"'{code}' is not the code of a harm that needs consent",
                f"choose from: {', '.join(sorted(NEEDS_CONSENT))}",
            )
        if colon:
            yield from (f"{code}:{digest}" for digest in digests.split("."))
        else:
            yield code


def _refusal(missing: list[Harmful]) -> ConsentRequired:
    texts = []
    for code, of_code in group_by(missing, lambda warning: warning.code).items():
        texts += [f"[{code}] {warning.text}" for warning in of_code[:_MAX_LISTED]]
        if len(of_code) > _MAX_LISTED:
            texts.append(f"[{code}] {counted(len(of_code) - _MAX_LISTED, 'further warning')} of this kind")
    return ConsentRequired(
        f"nothing was changed, because that would harm something that you have not named: {'. '.join(texts)}",
        f"to accept that harm, add {accept_options(missing)}, or give 'accept' in the API or the Python "
        "client",
        tuple(missing),
    )
