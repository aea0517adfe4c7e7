"""How the command line reads its arguments: other spellings, output formats, topology files, and help."""
