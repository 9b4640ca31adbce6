import { node } from "../api/node";
import { useStore } from "../lib/store";
import { Notice } from "./states";

/** Shows that the node serves an open snapshot, and when that was saved. */
export function SnapshotNotice() {
  const time = useStore(node).seal?.snapshot_time;
  if (!time) return null;

  const saved = `${new Date(time).toISOString().slice(0, 19).replace("T", " ")} UTC`;
  return (
    <Notice tone="warning">
      This is a read-only snapshot from <time dateTime={time}>{saved}</time>, not the live cluster.
    </Notice>
  );
}
