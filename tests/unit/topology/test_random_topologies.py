"""The topologies whose answers are compared with real packets use every key, or say why not."""

import copy
from collections.abc import Iterator
from fnmatch import filter as matching

from tests.support.differential.disturbances import with_mirrors
from tests.support.differential.draft import Document, Draft
from tests.support.differential.edits.names import NAME_EDITS
from tests.support.differential.forwarding import with_annex
from tests.support.differential.generator import EDITS, Generator, is_valid
from tests.support.differential.schema_keys import LEFT_OUT, list_schema_keys, list_used_keys


def list_edited_documents() -> Iterator[Document]:
    for seed in range(20):
        generator = Generator(seed)
        for edit in [*EDITS, *NAME_EDITS] * 6:
            draft = Draft(copy.deepcopy(generator.document), generator.random, generator.protocol)
            edit(draft)
            yield draft.document
        yield with_annex(generator.document, generator.random, any_source=True)
        yield with_mirrors(generator.document, generator.random)


def test_each_key_is_generated_or_has_a_reason_why_not():
    keys = list(list_schema_keys())
    left_out = set()
    for pattern in " ".join(LEFT_OUT.values()).split():
        assert matching(keys, pattern), f"no key matches {pattern}"
        left_out.update(matching(keys, pattern))
    missing = set(keys) - left_out
    for document in list_edited_documents():
        used = set(list_used_keys(document))
        assert not used & left_out, "these keys are generated, and need no reason"
        if used & missing and is_valid(document):
            missing -= used
        if not missing:
            break
    assert not missing, "add an edit in tests/support/differential/edits, or a reason in schema_keys.py"
