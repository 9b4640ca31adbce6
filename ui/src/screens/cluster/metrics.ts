// Reads the OpenMetrics text format.

export interface Sample {
  labels: Record<string, string>;
  value: number;
}

export type Metrics = ReadonlyMap<string, readonly Sample[]>;

export function parseMetrics(text: string): Metrics {
  const metrics = new Map<string, Sample[]>();
  for (const [, name = "", labelText = "", value] of text.matchAll(/^(\w+)(?:\{(.*)\})? (\S+)$/gm)) {
    const pairs = Array.from(
      labelText.matchAll(/(\w+)="((?:[^"\\]|\\.)*)"/g),
      ([, key = "", label = ""]) => [key, label.replace(/\\(.)/g, "$1")] as const,
    );
    const samples = metrics.get(name) ?? [];
    metrics.set(name, samples);
    samples.push({ labels: Object.fromEntries(pairs), value: Number(value) });
  }
  return metrics;
}

/** Adds up a metric's samples that have the given labels. Returns undefined if there are none. */
export function total(
  metrics: Metrics | undefined,
  name: string,
  labels: Record<string, string> = {},
): number | undefined {
  const samples = metrics
    ?.get(name)
    ?.filter((sample) => Object.entries(labels).every(([key, value]) => sample.labels[key] === value));
  return samples?.length ? samples.reduce((sum, sample) => sum + sample.value, 0) : undefined;
}
