"""New data is written into a YAML text, and all other text stays as it is."""

import pytest
import yaml

from vswitchctl.topology.editing.splicing import CannotSplice, splice

CASES = {
    "value in a flow mapping": ("a:   {b: 1,  c: 2}  # x\n", "a:   {b: [3, 4-5],  c: 2}  # x\n"),
    "ambiguous word": ("a: {c: 2}", 'a: {c: 2, b: "on"}'),
    "colon": ("a: {}\n", 'a:\n  b: "::/0"\n'),
    "comma": ("a: {b: 1}\n", 'a: {b: "x, y"}\n'),
    "quotes stay": ('a: "x"\n', 'a: "y"\n'),
    "true is not 1": ("a: [1]\n", "a: [true]\n"),
    "new key": ("a:\n  c: 2  # x\n\n# y\nd: 1\n", "a:\n  c: 2  # x\n  b: true\n\n# y\nd: 1\n"),
    "block scalar": ("a:\n  c: |\n    # text\nd: 1\n", "a:\n  c: |\n    # text\n  b: 1\nd: 1\n"),
    "replaced block scalar": ("a: | # x\n  # text\nd: 1\n", "# x\na: y\nd: 1\n"),
    "empty value": ("a:  # x\nd: 1\n", "a:  # x\n  b: 1\nd: 1\n"),
    "empty value in a flow mapping": ("a: {b: , c, d: 1}\n", "a: {b: 1 , c: 2, d: 1}\n"),
    "new section": ("d: 1\n", "d: 1\na:\n  b:\n    - {c: 1}\n"),
    "indentation": ("a:\n    b:\n    - {c: 1}\n", "a:\n    b:\n    - {c: 1}\n    d:\n    - {c: 2}\n"),
    "non-ASCII": ("# größe 😀\na: {b: é, c: 1}\n", "# größe 😀\na: {b: é, c: 2}\n"),
    "alias": ("x: &x {c: 1}\ny:\n  a: *x\n", "x: &x {c: 1}\ny:\n  a: {c: 1, b: 2}\n"),
    "anchor": ("a: &x {b: 1}\nc: [*x]\n", "a: &x {b: 2}\nc: [{b: 1}]\n"),
    "anchor and alias alike": ("a: &x {b: 1}\nc: *x\n", "a: &x {b: 2}\nc: *x\n"),
    "anchored scalar": ("a: {b: &x 1}\nc: *x\n", "a: {b: 2}\nc: 1\n"),
    "removed anchor": ("a: &x [1]\nc: *x\n", "c: [1]\n"),
    "anchored block": ("a: &x  # x\n  - 1\nc: *x\n", "a: &x  # x\n  - 1\n  - 2\nc: [1]\n"),
    "inherited key": ("x: &x {b: 1}\na: {<<: *x}\n", "x: &x {b: 1}\na: {<<: *x, b: 2}\n"),
    "dropped inherited key": ("x: &x {b: 1, c: 2}\na: {<<: *x}\n", "x: &x {b: 1, c: 2}\na: {c: 2}\n"),
    "changed parent": ("x: &x {b: 1}\na:\n  <<: [*x]\n", "x: &x {b: 2}\na:\n  <<: [*x]\n  b: 1\n"),
    "first flow key removed": ("a: {b: 1, c: 2}\n", "a: {c: 2}\n"),
    "last flow key removed": ("a: { c: 2, b: 1 }\n", "a: { c: 2 }\n"),
    "key removed": ("a:\n  c: 2\n  b: 1\nd: 1\n", "a:\n  c: 2\nd: 1\n"),
    "comment of a removed key": ("a:\n  b: 1  # x\n  c: 2\n", "a:\n  # x\n  c: 2\n"),
    "removed group": ("a: 1\n\nb: 2\n\nc: 3\n", "a: 1\n\nc: 3\n"),
    "key behind a dash removed": ("a:\n- b: 1\n  c: 2\n", "a:\n- c: 2\n"),
    "emptied list": ("a:\n  - 1  # x\nb: 1\n", "# x\na: []\nb: 1\n"),
    "first item": ("a:\n  # x\n  - 1\n", "a:\n  - {b: 9}\n  # x\n  - 1\n"),
    "item like its neighbour": (
        "a:\n- c: 1\n  d: 2 # x\n# y\n- 2\n",
        "a:\n- c: 1\n  d: 2 # x\n- b: 9\n  d: [1]\n# y\n- 2\n",
    ),
    "moved item": ("a:\n  - 1 # x\n  - 2\n  # y\n  - 3 # z\n", "a:\n  # y\n  - 3 # z\n  - 1 # x\n  - 2\n"),
    "changed beside a new item": (
        "a:\n  - {b: 1, c: 2}  # x\n",
        "a:\n  - {d: 4}\n  - {b: 1, c: 3}  # x\n",
    ),
    "single item": ("a:\n  b: {c: 1} # x\n", "a:\n  b: # x\n    - {c: 1}\n    - {b: 9}\n"),
    "flow lines": ("a: [\n  1,  # x\n  2   # y\n]\n", "a: [\n  1,  # x\n  2,   # y\n  3\n]\n"),
    "flow line removed": ("a: [\n  1,  # x, y\n  2,\n]\n", "# x, y\na: [\n  2,\n]\n"),
    "pair without braces": ("a: [b: 1, 2]\n", "a: [{b: 3}, 2]\n"),
    "tabs": ("a:\t{b:\t1}\t# x\n", "a:\t{b:\t2}\t# x\n"),
    "document markers": ("%YAML 1.1\n---\na: 1\n...\n", "%YAML 1.1\n---\na: 1\nb: 2\n...\n"),
    "Windows": ("\ufeffa:\r\n  - 1\r\n", "\ufeffa:\r\n  - 1\r\n  - 2\r\n"),
    "mixed line ends": ("a: 1\r\nb: 2\nc: 3\r\n", "a: 1\r\nb: 2\nc: 3\r\nd: 4\r\n"),
    "no final newline": ("a: 1 # x", "a: 1 # x\nb: 2"),
}


@pytest.mark.parametrize(("text", "expected"), CASES.values(), ids=CASES)
def test_only_the_changed_part_is_written(text: str, expected: str) -> None:
    assert splice(text, yaml.load(expected, yaml.CSafeLoader)) == expected


@pytest.mark.parametrize(
    "value", ["", " x", "null", "010", "1e3", "12", "a\nb", "#", "*x", "\x1b", "a\u00a0b"]
)
def test_a_string_stays_the_same_string(value: str) -> None:
    assert yaml.safe_load(splice("a: [x]\n", {"a": [value]})) == {"a": [value]}


def test_a_result_with_other_data_is_refused() -> None:
    with pytest.raises(CannotSplice, match="cannot write the change"):
        splice("a: 1\n", {"a": 1, "b": 10**30})
