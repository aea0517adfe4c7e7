"""Captures for the API tests that have no host. Each capture ends at once, without packets."""

from vswitchctl.diagnostics.capture.stream import CaptureStream
from vswitchctl.model.views.capture import CaptureRequest


class MemoryCaptures:
    def start(self, endpoint: str, request: CaptureRequest, *, local_only: bool) -> CaptureStream:
        stream = CaptureStream(endpoint, request)
        stream.finish()
        return stream

    def stop(self, capture_id: str) -> None:
        """Do nothing, because every capture has already ended."""
