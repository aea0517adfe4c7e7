"""Put into words what a trace predicts for a path with emulated links."""

from collections.abc import Iterator

from vswitchctl.model.state.queue import rate_text
lazy from vswitchctl.model.views.trace import TraceView


def describe_prediction(view: TraceView) -> Iterator[tuple[str, str]]:
    """Yield a label and a text for the delay, the rate and the loss, unless no link declares that value."""
    whole = view.round_trip or view.forth.prediction
    if whole is None:
        return
    if whole.max_delay:
        delay = _range(_milliseconds(whole.min_delay), _milliseconds(whole.max_delay))
        jitter = f", varying by up to {_milliseconds(whole.jitter)}" if whole.jitter else ""
        yield "round trip" if view.round_trip else "one-way delay", delay + jitter
    if whole.min_rate is not None:
        fastest = "no limit" if whole.max_rate is None else rate_text(whole.max_rate)
        yield "rate", f"{_range(rate_text(whole.min_rate), fastest)} at the narrowest link"
    if whole.max_loss:
        forth = view.forth.prediction
        loss = _loss(forth.min_loss, forth.max_loss) if forth else _loss(0, 0)
        with_reply = (
            f", and {_loss(whole.min_loss, whole.max_loss)} with the reply" if view.round_trip else ""
        )
        yield "loss", f"{loss} on the way there{with_reply}"


def _range(low: str, high: str) -> str:
    return low if low == high else f"{low} to {high}"


def _milliseconds(seconds: float) -> str:
    return f"{seconds * 1000:.9g}ms"


def _loss(low: float, high: float) -> str:
    return _range(f"{low * 100:.4g}%", f"{high * 100:.4g}%")
