"""Print the OpenAPI document in the form from which the TypeScript types of the web UI are generated."""

import json
import re
import sys
from typing import Any

from vswitchctl.api.app import create_app
from vswitchctl.api.dependencies import PREFIX

JSON = "application/json"


def referenced_schemas(value: object, schemas: dict[str, Any]) -> set[str]:
    """Return the names of the schemas to which `value` refers, directly or through other schemas."""
    names: set[str] = set()
    while new_names := set(re.findall(r'#/components/schemas/([^"]+)', json.dumps(value))) - names:
        names |= new_names
        value = [schemas[name] for name in new_names]
    return names


def main() -> None:
    document = create_app(None, None).openapi()  # type: ignore[arg-type]  # The document needs no services.
    document["paths"] = {path.removeprefix(PREFIX): item for path, item in document["paths"].items()}
    operations = [operation for item in document["paths"].values() for operation in item.values()]

    # The web UI requests JSON from every route that offers several formats.
    for operation in operations:
        for response in operation["responses"].values():
            if JSON in response.get("content", {}):
                response["content"] = {JSON: response["content"][JSON]}

    # A field with a default is optional in a request, but a reply always contains the field.
    schemas = document["components"]["schemas"]
    request_schemas = referenced_schemas([operation.get("requestBody") for operation in operations], schemas)
    for name, schema in schemas.items():
        if name not in request_schemas and "properties" in schema:
            schema["required"] = list(schema["properties"])
    json.dump(document, sys.stdout)


if __name__ == "__main__":
    main()
