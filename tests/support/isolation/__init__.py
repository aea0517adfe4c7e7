"""A property test of tenant isolation, which sends real frames through randomly generated topologies."""
