"""The cached topologies can be read without a lock."""

from vswitchctl.intent.replica import Replica


def test_a_concurrent_refresh_does_not_expose_the_outdated_cache() -> None:
    class RefreshedIdl:
        @property
        def unread(self) -> bool:
            replica._intent = None
            return False

    replica = Replica(RefreshedIdl())
    replica._intent = {}
    assert replica.known() is None
