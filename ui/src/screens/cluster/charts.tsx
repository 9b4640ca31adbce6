// Small charts of the last few minutes. The history starts when the page opens.
import { total } from "./metrics";
import {
  type ActiveNode,
  type ClusterState,
  knowsMembers,
  lag,
  type Observation,
  POLL_MILLISECONDS,
  reachesActiveNode,
} from "./model";

const WIDTH = 200;
const HEIGHT = 40;
/** The line is interrupted where observations are further apart, as during an outage. */
const GAP_MILLISECONDS = 3 * POLL_MILLISECONDS;

type Point = Observation<number | undefined>;

function format(value: number | undefined): string {
  return value?.toLocaleString("en-US", { maximumFractionDigits: value < 10 ? 1 : 0 }) ?? "–";
}

function Chart({ title, points, stale }: { title: string; points: readonly Point[]; stale: boolean }) {
  const known = points.flatMap(({ at, value }) => (value === undefined ? [] : [{ at, value }]));
  const peak = Math.max(0, ...known.map((point) => point.value));
  const end = points.at(-1)?.at ?? 0;
  const span = Math.max(POLL_MILLISECONDS, end - (known[0]?.at ?? 0));
  const runs: { x: number; y: number }[][] = [];
  known.forEach(({ at, value }, index) => {
    if (at - (known[index - 1]?.at ?? -Infinity) > GAP_MILLISECONDS) runs.push([]);
    runs.at(-1)?.push({ x: WIDTH * (1 - (end - at) / span), y: HEIGHT - 2 - ((HEIGHT - 6) * value) / (peak || 1) });
  });
  const line = (run: (typeof runs)[number]) =>
    `M${run.map(({ x, y }) => `${x.toFixed(1)} ${y.toFixed(1)}`).join("L")}h0`;
  return (
    <div class="chart">
      <div class="hint">{title}</div>
      <div class="chart-value numeric">{format(stale ? undefined : points.at(-1)?.value)}</div>
      <svg
        viewBox={`0 0 ${WIDTH} ${HEIGHT}`}
        preserveAspectRatio="none"
        role="img"
        aria-label={`${title}: at most ${format(peak)} in the last minutes`}
      >
        <title>Peak: {format(peak)}</title>
        <path class="chart-area" d={runs.map((run) => `${line(run)}V${HEIGHT}H${run[0]?.x}z`).join("")} />
        <path class="chart-line" d={runs.map(line).join("")} />
      </svg>
    </div>
  );
}

/** Returns a counter's increase per second. There is none across a restart or a change of the active node. */
function rates(history: readonly Observation<ActiveNode>[], name: string): Point[] {
  return history.map(({ at, value }, index) => {
    const previous = history[index - 1];
    if (previous?.value.nodeId !== value.nodeId) return { at, value: undefined };
    const increase = (total(value.metrics, name) ?? NaN) - (total(previous.value.metrics, name) ?? NaN);
    return { at, value: increase >= 0 ? (1000 * increase) / Math.max(at - previous.at, 1) : undefined };
  });
}

export function Charts({ state }: { state: ClusterState }) {
  const { active, status } = state;
  const gauge = (name: string) => active.history.map(({ at, value }) => ({ at, value: total(value.metrics, name) }));
  const lags = status.history.map(({ at, value }) => ({
    at,
    value: Math.max(0, ...value.members.map((member) => lag(value, member) ?? 0)),
  }));
  const series = [
    ["Requests/s on the leader", rates(active.history, "tenure_requests_total")],
    ["Writes/s", rates(active.history, "tenure_revision")],
    ["Tokens, all namespaces", gauge("tenure_tokens")],
    ["Leases, all namespaces", gauge("tenure_leases")],
  ] as const;
  if (active.data === null && status.data === null) return null;
  return (
    <section class="charts" aria-label="Activity">
      {active.data !== null &&
        series.map(([title, points]) => (
          <Chart key={title} title={title} points={points} stale={!reachesActiveNode(state)} />
        ))}
      {status.data !== null && <Chart title="Largest lag, in entries" points={lags} stale={!knowsMembers(state)} />}
    </section>
  );
}
