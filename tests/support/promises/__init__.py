"""Lists what the manual promises, and compares the code with the promises of the previous release."""
