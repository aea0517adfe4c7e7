"""A real sFlow collector: sfcapd of the nfdump project."""

import re
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from tests.support.commands import run
from tests.support.waiting import PATIENCE, until


class Sample(NamedTuple):
    """A sampled IP packet. `packets` is the number of packets that the sample stands for."""

    agent: str
    source: str
    destination: str
    port: int
    packets: int


class Collector:
    """Reads the samples that a running sfcapd has decoded."""

    def __init__(self, output: Path) -> None:
        self._output = output

    def samples(self) -> list[Sample]:
        text = self._output.read_text().rpartition("\n")[0]
        records = (
            dict(re.findall(r"^ +(\w[\w ]*?) += +(\S+)", part, re.MULTILINE))
            for part in text.split("Flow Record")
        )
        return [
            Sample(
                record["ip exporter"],
                record["src addr"],
                record["dst addr"],
                int(record.get("dst port", 0)),
                int(record["in packets"]),
            )
            for record in records
            if record.keys() >= {"ip exporter", "src addr", "dst addr", "in packets"}
        ]

    def to_port(self, port: int) -> list[Sample]:
        """Return the samples of the packets with this TCP or UDP destination port."""
        return [sample for sample in self.samples() if sample.port == port]


@contextmanager
def collecting(address: str, port: int = 6343, enter: Sequence[str] = ()) -> Iterator[Collector]:
    """Run sfcapd. `enter` is the command prefix that enters the collector's network namespace."""
    with tempfile.TemporaryDirectory() as directory, Path(directory, "output").open("w") as output:
        options = ("-E", "-6" if ":" in address else "-4", "-b", address, "-p", str(port), "-w", directory)
        process = subprocess.Popen(
            [*enter, "stdbuf", "-oL", "sfcapd", *options], stdout=output, stderr=output
        )
        try:
            until(
                lambda: process.poll() is not None or run(*enter, "ss", "-Hnlu", f"sport = {port}"),
                "sfcapd listens",
            )
            assert process.poll() is None, Path(output.name).read_text()
            yield Collector(Path(output.name))
        finally:
            process.kill()
            process.wait(PATIENCE)
