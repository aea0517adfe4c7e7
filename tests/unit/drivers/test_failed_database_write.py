"""Each step in which ovsdb-server can fail to store a change is explained by the disk's fault."""

import errno
import os

import pytest

from vswitchctl.drivers.full_disk import explain_failed_write


def refusal(failure):
    return {
        "error": "I/O error",
        "details": f"/state/intent.db: {failure}",
        "io-error": os.strerror(errno.EROFS),
    }


@pytest.mark.parametrize("failure", ["write failed", "fsync failed", "cannot truncate to length 37548"])
def test_a_read_only_disk_is_named(failure):
    fault = explain_failed_write(refusal(failure), is_local=True)
    assert fault.reason == "the disk that holds /state/intent.db is read-only"


def test_a_failed_read_is_no_failed_write():
    assert explain_failed_write(refusal("read failed"), is_local=True) is None
