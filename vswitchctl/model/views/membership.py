"""API views that the hosts of a cluster exchange about their connections."""

from pydantic import Field, IPvAnyAddress

from vswitchctl.model.views.common import RequestBody, View


class ConnectivityView(View):
    """Says whether the queried host reaches the database and the members of its cluster."""

    connected: bool = Field(description="True if the daemon has an up-to-date copy of the intent database.")
    closed_ports: dict[str, tuple[int, ...]] = Field(
        description="The TCP ports of each other member that accept no connection from the queried host."
    )
    time: float = Field(description="The time on the queried host, in seconds since 1970.")


class Announcement(RequestBody):
    """The new address of the member that sends the request."""

    address: IPvAnyAddress = Field(description="The IP address at which the member now listens.")
