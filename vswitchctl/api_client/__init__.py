"""Call the daemon's REST API. The command line and the Python client both use this package.

The client repeats a request only after the status 429 with `Retry-After`.

Importing pydantic and the views takes longer than applying a small change. `apply`, `node set` and
`node remove` therefore pass `validate=False` if they print text and talk to the local daemon, so the code
that prints plans, operations and faults must use only the JSON fields of these views. If the reply of an
older daemon lacks a field, the client validates it after all, and the view supplies the default.
"""
