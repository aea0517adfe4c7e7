"""The edits of a random topology. Each module lists its edits in `WEIGHTS`, with how often each is chosen."""
