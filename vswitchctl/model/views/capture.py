"""The requests and replies of packet captures."""

from typing import Final, Literal

from pydantic import ConfigDict, Field

from vswitchctl.model.views.common import RequestBody
from vswitchctl.model.views.warnings import WithWarnings

MAX_SNAPLEN: Final = 262_144
"""The default snapshot length of tcpdump(8), which is also the maximum for Ethernet."""

MAX_FILTER_LENGTH: Final = 4096


class CaptureRequest(RequestBody):
    """The options of a packet capture. Without `count` and `seconds`, the capture runs until you stop it."""

    model_config = ConfigDict(strict=True)

    filter: str = Field(
        "",
        max_length=MAX_FILTER_LENGTH,
        description="A filter in the syntax of pcap-filter(7), such as 'tcp port 80'. Default: all packets.",
    )
    count: int | None = Field(None, ge=1, description="The number of packets after which the capture ends.")
    seconds: float | None = Field(
        None, gt=0, allow_inf_nan=False, description="The number of seconds after which the capture ends."
    )
    snaplen: int = Field(
        MAX_SNAPLEN, ge=1, le=MAX_SNAPLEN, description="The maximum number of bytes to keep of each packet."
    )
    format: Literal["ndjson", "pcap"] = Field(
        "ndjson", description="The format of the reply: one CaptureUpdate per line, or a plain pcap file."
    )


class CaptureStop(RequestBody):
    """A request to end a running capture."""

    id: str = Field(description="The field `id` of the capture's updates.")


class CaptureUpdate(WithWarnings):
    """The packets and messages that a capture has collected since its previous update.

    The warnings are new reasons why packets may be missing.
    """

    id: str = Field(description="The secret with which you can stop the capture.")
    endpoint: str = Field(description="The captured interface, as TOPOLOGY/NODE:INTERFACE.")
    hosts: tuple[str, ...] = Field((), description="The hosts on which tcpdump is running.")
    pcap: str = Field(
        "", description="The next part of the pcap file, in Base64. Each part ends with a complete packet."
    )
    packets: int = Field(0, description="The total number of packets in the pcap file.")
    dropped: int = Field(
        0, description="The total number of packets that the capture lost. Only the last update counts all."
    )
    notes: tuple[str, ...] = Field((), description="New events that have not caused a loss of packets.")
    done: bool = Field(False, description="Whether this update is the last one.")
    error: str = Field("", description="The reason why the capture ended early, if it did.")
