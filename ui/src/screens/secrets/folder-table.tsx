// The table of a folder's entries.
import { Badge } from "../../components/controls";
import { Empty } from "../../components/states";
import { Table } from "../../components/table";
import { Time } from "../../components/values";
import type { Entries } from "./folder-entries";
import type { KvPath } from "./kv";
import { PathLink } from "./search";
import { MAX_STATE_EVENTS } from "./watch";

export function FolderTable({
  path,
  names,
  entries,
  mayCreate,
}: {
  path: KvPath;
  names: string[];
  entries: Entries;
  mayCreate: boolean;
}) {
  const { count, detailed, statuses, versionOf, updatedAt } = entries;
  return (
    <Table
      label="Secrets"
      rows={names}
      rowKey={(name) => name}
      rowClass={(name) => (Date.now() - (statuses.get(name)?.changedAt ?? 0) < 3000 ? "changed" : undefined)}
      columns={[
        { title: "Name", cell: (name) => <PathLink path={path.child(name)} text={name} /> },
        path.versioned &&
          count <= MAX_STATE_EVENTS && {
            title: "Version",
            width: "130px",
            cell: (name) => (
              <span class="numeric muted">
                {versionOf(name) || ""} {statuses.get(name)?.deleted && <Badge tone="warning">Deleted</Badge>}
              </span>
            ),
          },
        detailed && {
          title: "Updated",
          width: "130px",
          optional: true,
          cell: (name) =>
            updatedAt(name) && (
              <span class="muted">
                <Time value={updatedAt(name) ?? ""} />
              </span>
            ),
        },
      ]}
      empty={
        <Empty icon="folder" title="This folder has no secrets">
          {mayCreate && <p>A name with slashes creates its folders too.</p>}
        </Empty>
      }
    />
  );
}
