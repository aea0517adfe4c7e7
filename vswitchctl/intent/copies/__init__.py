"""Read and restore copies of the rows, which are backups and the state that a host saves for its boot."""
