/** A chart of an object's traffic in the last five minutes, as far as the web UI has measured it. */

import { Card } from "../components";
import { formatRate } from "../format";
import { type Rates, sumRates } from "../objects/nodes";
import { COUNTER_INTERVAL_MS } from "../state/inventory";
import { HISTORY_MS, rateHistory } from "../state/rate_history";

/** The chart has a gap if two samples are further apart than this, so that it shows no invented values. */
const MAX_GAP_MS = 4 * COUNTER_INTERVAL_MS;

/** Fewer samples than this make no meaningful curve. */
const MIN_SAMPLES = 3;

type Sample = Rates & { time: number };

function splitAtGaps(samples: Sample[]): Sample[][] {
  const runs: Sample[][] = [];
  samples.forEach((sample, index) => {
    if (!index || sample.time - samples[index - 1].time > MAX_GAP_MS) runs.push([]);
    runs.at(-1)!.push(sample);
  });
  return runs;
}

function Curves({ samples }: { samples: Sample[] }) {
  const end = samples.at(-1)!.time;
  const peak = Math.max(...samples.flatMap(({ sent, received }) => [sent, received]));
  const x = ({ time }: Sample) => 100 - (100 * (end - time)) / HISTORY_MS;
  // The first point is doubled, so that a single sample appears as a dot.
  const points = (run: Sample[], direction: "sent" | "received") =>
    [run[0], ...run]
      .map((sample) => `${x(sample)},${100 - (100 * sample[direction]) / (peak || 1)}`)
      .join(" ");
  return (
    <div class="rate-plot">
      <small class="soft">Peak: {formatRate(peak)}</small>
      <svg class="rate-chart" viewBox="0 0 100 100" preserveAspectRatio="none" aria-hidden="true">
        {splitAtGaps(samples).map((run) => (
          <>
            <polygon points={`${x(run[0])},100 ${points(run, "sent")} ${x(run.at(-1)!)},100`} />
            <polyline class="sent" points={points(run, "sent")} />
            <polyline class="received" points={points(run, "received")} />
          </>
        ))}
      </svg>
      <small class="rate-axis soft">
        <span>5 minutes ago</span>
        <span>now</span>
      </small>
    </div>
  );
}

/** With `isBridge`, the chart takes the side of the switch, which receives what the endpoints send. */
export function RateChart({ rates, isBridge }: { rates: Rates; isBridge?: boolean }) {
  const orient = (rates: Rates) =>
    isBridge ? { ...rates, sent: rates.received, received: rates.sent } : rates;
  const samples = rateHistory.value.flatMap((sample) => {
    const earlier = sumRates(rates.links, sample);
    return earlier ? { ...orient(earlier), time: sample.time } : [];
  });
  const { sent, received } = orient(rates);
  return (
    <Card
      title="Traffic"
      actions={
        <>
          <span class="rate-legend sent">sends {formatRate(sent)}</span>
          <span class="rate-legend received">receives {formatRate(received)}</span>
        </>
      }
    >
      {samples.length < MIN_SAMPLES ? (
        <p class="rate-plot soft">The chart begins after a few measurements, and grows to five minutes.</p>
      ) : (
        <Curves samples={samples} />
      )}
    </Card>
  );
}
