"""A client that follows insertions and deletions has the same topology as a client that reads all rows."""

import random

from tests.support.database.clients import connect, lans
from tests.support.waiting import until

__all__ = ["connect"]


def test_a_cached_list_keeps_the_order_of_the_file(connect):
    writer, follower, generator = connect(), connect(), random.Random(1)
    names = [f"first{number}" for number in range(8)]
    for step in range(25):
        for number in range(generator.randrange(4)):
            names.insert(generator.randint(0, len(names)), f"n{step}-{number}")
        for name in generator.sample(names, generator.randrange(3)):
            names.remove(name)
        # A changed description updates all rows, including the rows that were inserted earlier.
        written = writer.write(lans("l", *names, description=str(step // 6)), {})
        until(lambda written=written: follower.read().get("l") == written, "the client has the change")
        for client in (writer, follower):
            assert [name for name, _ in client._replica.part("l").parts["networks"]] == names
    fresh = connect()
    assert fresh.read() == follower.read()
    followed, loaded = (next(iter(client._replica._entries.values())) for client in (follower, fresh))
    assert followed.places == loaded.places
