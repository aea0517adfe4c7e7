"""Accumulate the counters of learned flows in a record, and store each interface's record in a file."""

from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Final, get_args

from pydantic import BaseModel

from vswitchctl import durable
from vswitchctl.drivers.saved_model import SavedModel
from vswitchctl.errors import ApplyError
from vswitchctl.model.document.acl import ICMP_PROTOCOLS, NUMBERED, PORT_PROTOCOLS
from vswitchctl.model.entity_id import Section
from vswitchctl.model.flow import CountedFlow, Flow
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.views.audit import AuditEntryView, AuditKind
from vswitchctl.pipeline import fields as f
from vswitchctl.pipeline.audit_key import DENIAL, INBOUND, MAX_ENTRIES, PORT, REPLY, Denial
from vswitchctl.pipeline.cookies import LEARNED_RULE, cookie
from vswitchctl.pipeline.decode import describe
from vswitchctl.pipeline.field_text import parse_pairs

_ICMP_NAMES: Final = {(f.ETH_TYPE_IPV4, f.PROTO_ICMP): "icmp", (f.ETH_TYPE_IPV6, f.PROTO_ICMPV6): "icmpv6"}


def record_cookie(topology: str, interface: str) -> int:
    """Return the cookie of the flows that the switch learns for an audited interface."""
    return cookie(Owner(topology, Section.INTERFACES.id(interface)), LEARNED_RULE)


class Reading(BaseModel):
    """The counts that one bridge reported, and the Unix time at which its reply had arrived."""

    time: float = 0.0
    counts: dict[str, int] = {}


class Record(BaseModel):
    """The traffic that this host has recorded for one interface.

    The counts are keyed by the learned flow's key, in hexadecimal. `readings` has the last reading of each
    bridge, so that a restarted daemon does not add the same packets again. `holder` is the identity of the
    interface, which tells it from a successor of the same name. It is empty in a record of release 0.8.0.
    `names` has the DNS name that had the peer's address when an entry appeared, or ''.
    """

    topology: str
    interface: str
    is_joined: bool = False
    holder: str = ""
    counts: dict[str, int] = {}
    readings: dict[str, Reading] = {}
    names: dict[str, str] = {}

    def add(self, bridge: str, flows: Iterable[CountedFlow], requested: float, received: float) -> bool:
        """Add what a bridge has counted since its last reading, and return whether the record changed.

        `requested` and `received` are the Unix times before and after the flows were read.
        """
        previous = self.readings.get(bridge, Reading())
        reading = Reading(time=received)
        is_changed = False
        for key, _, packets, _, age in flows:
            name = key.hex()
            if name not in self.counts and len(self.counts) >= MAX_ENTRIES:
                continue
            # The packet that makes the switch learn a flow does not match that flow yet.
            count = packets + 1
            reading.counts[name] = count
            counted = previous.counts.get(name, 0)
            learned_at = requested - age
            if count < counted or learned_at > previous.time:
                counted = 0  # The switch has learned the flow again, for example after its restart.
            self.counts[name] = self.counts.get(name, 0) + count - counted
            is_changed |= count != counted
        self.readings[bridge] = reading
        return is_changed

    def name_new_entries(self, read_names: Callable[[], Mapping[str, str]]) -> None:
        """Note the names of the new outbound peers. `read_names` maps recent answers to their names."""
        keys = self.counts.keys() - self.names.keys()
        names = read_names() if keys else {}
        for key in keys:
            entry = _decode_entry(bytes.fromhex(key), count=0)
            self.names[key] = names.get(entry.peer, "") if entry.direction == "out" else ""

    def entries(self) -> tuple[AuditEntryView, ...]:
        return tuple(
            _decode_entry(bytes.fromhex(key), count, self.names.get(key, ""))
            for key, count in self.counts.items()
        )


def _decode_entry(flow_key: bytes, count: int, dns_name: str = "") -> AuditEntryView:
    """Read an entry from the match of a learned flow, whose metadata `pipeline/audit_key.py` defines."""
    match = parse_pairs(describe(Flow(flow_key, b"")).match_text)
    key = int(match[f.METADATA.name], 0)
    ethertype = int(match[f.ETH_TYPE.name], 0)
    port = (key & PORT.mask) >> PORT.offset
    denial = (key & DENIAL.mask) >> DENIAL.offset
    inbound = key & INBOUND.mask
    reply = key & REPLY.mask
    if denial == Denial.NON_IP:
        protocol = f"{ethertype:#06x}"
    else:
        number = int(match[f.IP_PROTO.name], 0)
        protocol = NUMBERED.get(number) or _ICMP_NAMES.get((ethertype, number), str(number))
    has_port = protocol in PORT_PROTOCOLS and (port != 0 or denial != Denial.INVALID)
    return AuditEntryView(
        direction="in" if inbound else "out",
        peer=next(address for field, address in match.items() if field.endswith(("_src", "_dst"))),
        dns_name=dns_name,
        protocol=protocol,
        port=port if has_port else None,
        icmp_type=port if protocol in ICMP_PROTOCOLS else None,
        kind=get_args(AuditKind)[denial],  # `AuditKind` lists its names in the order of `Denial`.
        reply=bool(reply),
        count=count,
    )


def _record_file(path: Path) -> SavedModel[Record]:
    return SavedModel(path, Record, "the entries of this audit record are lost")


class RecordFiles:
    """The directory that has one file for each record. The methods raise ApplyError."""

    def __init__(self, state_dir: Path) -> None:
        self._directory = state_dir / "audit"

    def load(self) -> dict[int, Record]:
        """Return the stored records by cookie."""
        records = {}
        with self._translate_errors():
            for path in self._directory.glob("*.json"):
                record = _record_file(path).load()
                if record is None:
                    durable.rename(path, path.with_suffix(".damaged"))
                else:
                    records[record_cookie(record.topology, record.interface)] = record
        return records

    def store(self, mark: int, record: Record | None) -> None:
        """Write the record with the cookie `mark`, or delete its file if `record` is None."""
        path = self._directory / f"{mark:016x}.json"
        with self._translate_errors():
            _record_file(path).store(record)

    def delete_all(self) -> None:
        with self._translate_errors():
            durable.delete(self._directory)

    @contextmanager
    def _translate_errors(self) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            raise ApplyError(
                f"cannot access the audit records in {self._directory}: {error.strerror}",
                "check the free space and the permissions of that directory",
            ) from error
