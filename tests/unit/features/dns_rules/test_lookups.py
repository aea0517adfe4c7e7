"""The answers that the keeper remembers."""

import time
from ipaddress import ip_address, ip_network

from hypothesis import given
from hypothesis import strategies as st

from vswitchctl.drivers.dnsmasq.dns_answers import read_answers
from vswitchctl.drivers.dnsmasq.lookups import Journal, Lookups, delete_unused_journals
from vswitchctl.model.state.dns_rules import ClosedAddresses, Lookup, NameRules
from vswitchctl.topology.queries.dns_names import SPECIAL_RANGES

RULES = NameRules("red", 1, ("a.test", "*.test"), False, False, ())


def lookup(name, value, seconds=300):
    return Lookup(name, value, round(time.monotonic() + seconds))


def test_a_repeated_answer_changes_nothing_until_it_lasts_a_minute_longer():
    lookups = Lookups(RULES)
    assert lookups.add(lookup("a.test", "192.0.2.1")) == {("a.test", "192.0.2.1"), ("*.test", "192.0.2.1")}
    assert not lookups.add(lookup("a.test", "192.0.2.1", 350))
    assert not lookups.add(lookup("a.test", "192.0.2.1", 10))
    assert lookups.add(lookup("a.test", "192.0.2.1", 400))
    assert not lookups.add(lookup("test", "192.0.2.2"))


def test_expired_answers_and_aliases_count_no_longer():
    lookups = Lookups(RULES)
    lookups.add(lookup("a.test", "old.example.", -2))
    lookups.add(lookup("b.test", "new.example."))
    assert (lookups.aliased_by("old.example"), lookups.aliased_by("new.example")) == (set(), {"b.test"})
    assert [one.name for _, one in lookups.items()] == ["b.test"]


def test_a_journal_that_was_cut_short_keeps_its_complete_lines(tmp_path):
    journal, first = Journal(tmp_path, "t/networks/web", "red"), lookup("a.test", "192.0.2.1")
    journal.append([first, lookup("a.test", "192.0.2.222")])
    (file,) = tmp_path.iterdir()
    text = file.read_text()
    for length in range(text.index("\n"), len(text) - 2):
        file.write_text(text[:length])
        assert journal.read() == [first]


def test_journals_are_apart_and_end_with_their_topology(tmp_path):
    keys = ("t/networks/web", "red"), ("t/networks/web", "red2"), ("t2/networks/web", "red")
    journals, first = [Journal(tmp_path, *key) for key in keys], lookup("a.test", "192.0.2.1")
    for journal in journals:
        journal.append([first])
    journals[1].hand_in([first])
    assert [list(journal.take_handed_in()) for journal in journals] == [[], [first], []]
    delete_unused_journals(tmp_path, {"t2"})
    assert [journal.read() for journal in journals] == [[], [], [first]]


@given(st.sampled_from(SPECIAL_RANGES), st.sampled_from((0, -1)), st.integers(-1, 1))
def test_closed_addresses_end_where_their_subnets_end(subnet, edge, offset):
    border = ip_network(subnet)[edge]
    address = type(border)((int(border) + offset) % 2**border.max_prefixlen)
    expected = any(ip_address(address) in ip_network(one) for one in SPECIAL_RANGES)
    assert (str(address) in ClosedAddresses(SPECIAL_RANGES)) == expected


@given(st.binary(max_size=80))
def test_a_malformed_reply_teaches_nothing(tail):
    header = bytes.fromhex("000181800001000200000000") + b"\1a\4test\0\0\1\0\1"
    assert not list(read_answers("a.test", header + tail))
