"""What `init` needs to write a first topology file: its options, its proposals and its templates."""
