"""A private daemon in the namespaces of an ordinary user. See docs/design/sandbox.md."""
