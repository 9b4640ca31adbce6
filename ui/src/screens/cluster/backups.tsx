import { Badge } from "../../components/controls";
import { Card } from "../../components/page";
import { Async } from "../../components/states";
import { Table } from "../../components/table";
import { Time } from "../../components/values";
import { formatDuration, plural } from "../../lib/format";
import { SaveSnapshot } from "./actions";
import { type Metrics, total } from "./metrics";
import type { ClusterState } from "./model";

function formatBytes(bytes: number): string {
  const power = Math.min(3, Math.floor(Math.log2(Math.max(bytes, 1)) / 10));
  return `${(bytes / 1024 ** power).toFixed(power === 0 ? 0 : 1)} ${["B", "KiB", "MiB", "GiB"][power]}`;
}

function Schedules({ metrics }: { metrics: Metrics }) {
  const rows = (metrics.get("tenure_backup_interval_seconds") ?? []).map(({ labels, value }) => ({
    name: labels.name ?? "",
    interval: value,
    last: total(metrics, "tenure_backup_last_success_timestamp_seconds", labels),
    bytes: total(metrics, "tenure_backup_last_size_bytes", labels),
    failures: total(metrics, "tenure_backup_failures_total", labels) ?? 0,
  }));
  if (rows.length === 0)
    return (
      <p class="card-body muted">
        No snapshots are scheduled. Add a <code>snapshot_auto</code> stanza to each node's configuration.
      </p>
    );
  return (
    <Table
      label="Snapshot schedules"
      rows={rows}
      rowKey={(row) => row.name}
      columns={[
        { title: "Schedule", cell: (row) => <strong>{row.name}</strong> },
        { title: "Interval", width: "100px", optional: true, cell: (row) => formatDuration(row.interval) },
        {
          title: "Last snapshot",
          width: "116px",
          cell: ({ last }) => (last === undefined ? "None yet" : <Time value={last * 1000} />),
        },
        {
          title: "Size",
          width: "110px",
          optional: true,
          cell: ({ bytes }) => (bytes === undefined ? "–" : formatBytes(bytes)),
        },
        {
          title: "Failures",
          width: "116px",
          cell: ({ failures }) => (failures > 0 ? <Badge tone="warning">{plural(failures, "failure")}</Badge> : "None"),
        },
      ]}
    />
  );
}

export function Backups({ state: { active } }: { state: ClusterState }) {
  return (
    <Card title="Backups" flush actions={<SaveSnapshot />}>
      <Async state={active}>
        {(found) =>
          found ? (
            <Schedules metrics={found.metrics} />
          ) : (
            <p class="card-body muted">Showing the schedules requires read on sys/metrics.</p>
          )
        }
      </Async>
    </Card>
  );
}
