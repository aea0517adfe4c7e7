"""Random writes to a real Raft cluster without a switch. tests/dataplane/test_random_writes.py runs them."""
