/** A chart of an object's traffic. The daemon stores no history, so the chart starts when it is opened. */

import { useEffect, useRef, useState } from "preact/hooks";
import { Card } from "../components";
import { formatRate } from "../format";
import type { Rates } from "../objects/nodes";
import { COUNTER_INTERVAL_MS, portRates } from "../state/inventory";

const MAX_AGE_MS = 300_000;

export function RateChart({ rates }: { rates: Rates }) {
  const [history, setHistory] = useState([{ ...rates, time: Date.now() }]);
  const latest = useRef(rates);
  latest.current = rates;
  useEffect(() => {
    const timer = setInterval(() => {
      const sample = { ...latest.current, time: Date.now() };
      // Start again after a time without measurements, so that the chart shows no invented values.
      const hasGap = document.hidden || portRates.error.peek();
      setHistory((previous) => [
        ...previous.filter(({ time }) => !hasGap && sample.time - time < MAX_AGE_MS),
        sample,
      ]);
    }, COUNTER_INTERVAL_MS);
    return () => clearInterval(timer);
  }, []);

  const samples = [...history, { ...rates, time: Date.now() + 1 }];
  const duration = samples.at(-1)!.time - samples[0].time;
  const peak = Math.max(...samples.flatMap(({ sent, received }) => [sent, received]));
  const points = (direction: keyof Rates) =>
    samples
      .map(
        (sample) =>
          `${(100 * (sample.time - samples[0].time)) / duration},${100 - (85 * sample[direction]) / (peak || 1)}`,
      )
      .join(" ");
  return (
    <Card
      title="Traffic"
      actions={
        <>
          <span class="rate-legend sent">sends {formatRate(rates.sent)}</span>
          <span class="rate-legend received">receives {formatRate(rates.received)}</span>
        </>
      }
    >
      <svg class="rate-chart" viewBox="0 0 100 100" preserveAspectRatio="none" aria-hidden="true">
        <polygon points={`0,100 ${points("sent")} 100,100`} />
        <polyline class="sent" points={points("sent")} />
        <polyline class="received" points={points("received")} />
      </svg>
      <small class="soft">
        Peak of the last {Math.ceil(duration / 1000)} s: {formatRate(peak)}
      </small>
    </Card>
  );
}
