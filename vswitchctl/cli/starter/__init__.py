"""The implementation of `init`, which proposes values for a new topology file and renders a template."""
