"""An entity may fail any number of times."""

from vswitchctl.model.state.resources import Owner
from vswitchctl.reconcile.backoff import MAX_RETRY_INTERVAL, BackOff


def test_the_delay_stays_at_its_maximum() -> None:
    backoff = BackOff()
    for _ in range(2000):
        backoff.failed(Owner("lab", "nodes/web"), 0.0)
    assert backoff.next_due() == MAX_RETRY_INTERVAL
