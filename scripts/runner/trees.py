"""The contents of the checkout, by which a result is tied to the code that produced it."""

import hashlib
import json
import os
import subprocess
from pathlib import Path

Tree = dict[str, str]
"""Git's hash of each file, by its path."""


def working_tree(root: Path) -> Tree:
    """Return the files that Git does not ignore, whether or not they are committed."""
    tree = {}
    for name in _git(root, "ls-files", "-z", "--cached", "--others", "--exclude-standard"):
        path = root / name
        if path.is_symlink():
            tree[name] = _blob_hash(os.fsencode(path.readlink()))
        elif path.is_file():
            tree[name] = _blob_hash(path.read_bytes())
    return tree


def published_tree(root: Path) -> Tree:
    """Return the files of the last commit that the upstream branch has too, or else the files of HEAD."""
    commits = _git(root, "merge-base", "HEAD", "@{upstream}") or ["HEAD"]
    tree = {}
    for entry in _git(root, "ls-tree", "-z", "-r", commits[0].strip()):
        description, _, name = entry.partition("\t")
        tree[name] = description.split()[2]
    return tree


def tree_id(tree: Tree) -> str:
    return hashlib.sha256(json.dumps(tree, sort_keys=True).encode()).hexdigest()[:16]


def changed_paths(before: Tree, after: Tree) -> set[str]:
    return {path for path, _ in before.items() ^ after.items()}


def _blob_hash(content: bytes) -> str:
    return hashlib.sha1(b"blob %d\0" % len(content) + content, usedforsecurity=False).hexdigest()


def _git(root: Path, *arguments: str) -> list[str]:
    """Return the entries that Git prints, which are none without a repository or an upstream branch."""
    command = ["git", "-c", "safe.directory=*", *arguments]
    try:
        output = subprocess.run(command, cwd=root, capture_output=True, check=False).stdout
    except FileNotFoundError:
        return []
    return [os.fsdecode(entry) for entry in output.split(b"\0") if entry]
