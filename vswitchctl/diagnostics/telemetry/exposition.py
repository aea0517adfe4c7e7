"""Encode the metrics for a scrape.

prometheus_client escapes every label of every sample again, which is half the work of a large scrape. It
therefore writes only the headers. The samples have the same form in the text format and in OpenMetrics.
"""

from collections.abc import Iterable
from typing import NamedTuple

from prometheus_client import Metric
from prometheus_client.exposition import choose_encoder

from vswitchctl.runtime.memo import function_cache

_END = b"# EOF\n"
_ESCAPES = str.maketrans({"\\": r"\\", "\n": r"\n", '"': r"\""})


class _Headers(NamedTuple):
    """A collector of metrics without their samples."""

    metrics: Iterable[Metric]

    def collect(self) -> Iterable[Metric]:
        return [Metric(metric.name, metric.documentation, metric.type) for metric in self.metrics]


@function_cache(maxsize=16384)
def _encode_labels(*labels: tuple[str, str]) -> str:
    text = ",".join(f'{name}="{value.translate(_ESCAPES)}"' for name, value in sorted(labels))
    return text and f"{{{text}}}"


def encode(metrics: Iterable[Metric], accept: str) -> tuple[bytes, str]:
    """Return the metrics in the format that the Accept header requests, and their media type."""
    encoder, media_type = choose_encoder(accept)
    parts = []
    for metric in metrics:
        parts.append(encoder(_Headers([metric])).removesuffix(_END))
        for sample in metric.samples:
            parts.append(
                f"{sample.name}{_encode_labels(*sample.labels.items())} {float(sample.value)}\n".encode()
            )
    return b"".join(parts) + encoder(_Headers([])), media_type
