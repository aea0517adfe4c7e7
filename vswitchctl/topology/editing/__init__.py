"""Change the text of a YAML topology file, and keep its comments, its order and its short forms.

So that the user's file remains usable, every change by a command or the web UI appears as an edit of its
text.

A small write, such as `acl set`, stores no text. When a client requests the text of a generation, the daemon
takes the last stored text up to that generation, and compares its meaning with the stored topology. It does
not replay the writes, so the cost is the same after one write and after a thousand.

The difference is spliced into that text, which keeps its short forms, comments and aliases. If the result
loads as another topology than the stored one, the daemon regenerates the text and gives the reason.

That last comparison ignores the order of the names in a section, and the position of an interface's link,
which a `bridge` key cannot express. Applying such a text can therefore create a generation with the summary
"order changed", although its plan is empty.

For a longer run of `tests/property/test_exported_text.py`, set `EXPORT_WRITES` to the number of random writes
for each file and style.

`changes/undone_generations.py` explains how a plan finds the changes that a file would undo.
"""
