"""The REST API of the daemon, with one FastAPI router for each resource type.

A route returns *views*, which are the objects that clients see. Shared code adds sorting, filters,
pagination, NDJSON and access control, so that all routes behave alike.

These modules give the reasons for that shared behaviour:
- `middleware/unknown_names.py` refuses unknown parameters and fields.
- `model/bounded_validation.py` bounds the errors of an invalid body.
- `pagination.py` and `readings.py` divide a list into pages.
- `middleware/conditional.py` handles ETags.

`middleware/access_control.py` explains which callers may use a route, `roles.py` the roles, and
`tenant_scope.py` what a tenant sees.
"""
