"""Decide the assertions `expect.never` and `expect.always`. See docs/design/assertions.md."""
