"""The caches that compare their arguments by identity."""

import time
from concurrent.futures import ThreadPoolExecutor

from vswitchctl.memo import Recent


def test_concurrent_callers_share_one_result():
    def compute(_):
        time.sleep(0.05)
        return object()

    with ThreadPoolExecutor(4) as threads:
        results = set(threads.map(Recent(compute, lambda key: (key,)), [object()] * 4))
    assert len(results) == 1
