// Keeps a list of leases current by applying the server's events to it.
import { useMemo, useState } from "preact/hooks";
import { useCan } from "../../api/capabilities";
import { localTime } from "../../api/clock";
import { useWatch, type WatchState } from "../../api/grpc";
import { type LeaseEvent, LeaseEventKind, type WatchResponse } from "../../gen/tenure/v1/lease_pb";
import { useInterval, useThrottled } from "../../lib/hooks";
import { type Progressive, useProgressive } from "../../lib/progressive";
import { type Lease, type LeaseList, leases, listLeases, MAX_LEASES, watchPath } from "./model";

const RENDER_MILLISECONDS = 300;
/** How long a lease stays in the list after it has ended. */
const LINGER_MILLISECONDS = 30_000;

export interface LiveLeases {
  list: Progressive<LeaseList>;
  rows: readonly Lease[];
  watch: WatchState;
}

export function useLiveLeases(prefix: string): LiveLeases {
  const list = useProgressive<LeaseList>((publish, signal) => listLeases(prefix, signal, publish), [prefix]);
  const { byId, endedAt, ownerNames } = useMemo(() => {
    const rows = list.data?.rows ?? [];
    const ownerNames = new Map(rows.map((lease) => [lease.owner, lease.ownerName]));
    return { byId: new Map(rows.map((lease) => [lease.id, lease])), endedAt: new Map<string, number>(), ownerNames };
  }, [list.data]);
  const [version, setVersion] = useState(0);
  const changed = useThrottled(() => setVersion((previous) => previous + 1), RENDER_MILLISECONDS);
  useInterval(() => {
    for (const [id, time] of endedAt)
      if (Date.now() - time > LINGER_MILLISECONDS && endedAt.delete(id) && byId.delete(id)) changed();
  }, LINGER_MILLISECONDS / 6);

  const end = (lease: Lease | undefined, kind: LeaseEventKind) => {
    if (!lease || endedAt.has(lease.id)) return;
    byId.set(lease.id, { ...lease, ending: kind === LeaseEventKind.EXPIRED ? "Expired" : "Revoked" });
    endedAt.set(lease.id, Date.now());
  };
  const apply = ({ kind, subject, expireTime, ownerAccessor }: LeaseEvent) => {
    if (subject.case === "prefix" || subject.case === "tokenAccessor") {
      // The events of the individual leases follow only as they are deleted.
      const isCovered = (lease: Lease) =>
        subject.case === "prefix" ? lease.id.startsWith(`${subject.value}/`) : lease.owner === subject.value;
      if (subject.case === "prefix" || ownerNames.has(subject.value))
        for (const lease of byId.values()) if (isCovered(lease)) end(lease, kind);
    } else if (subject.case === "leaseId") {
      const [id, known] = [subject.value, byId.get(subject.value)];
      if (kind !== LeaseEventKind.GRANTED && kind !== LeaseEventKind.RENEWED) end(known, kind);
      else if (known || byId.size < MAX_LEASES) {
        const lease = known ?? {
          id,
          owner: ownerAccessor,
          ownerName: (ownerAccessor && ownerNames.get(ownerAccessor)) ?? "",
        };
        byId.set(id, { ...lease, expiresAt: localTime(expireTime), ending: undefined });
        endedAt.delete(id);
      }
    }
    changed();
  };
  // Without sudo, the stream has only the caller's leases, so it cannot keep a wider list current.
  // The leases under auth/ stand for tokens, and have no events of their own.
  const can = useCan([watchPath(prefix)]);
  const follows =
    list.complete &&
    !/^auth(\/|$)/.test(prefix) &&
    (list.data?.coverage.length === 0 || can(watchPath(prefix), "sudo"));
  const watcher = {
    open: (resumeAt: bigint | undefined, signal: AbortSignal) =>
      leases.watch({ prefix, startRevision: resumeAt ?? (list.data?.revision ?? 0n) + 1n }, { signal }),
    onMessage: (message: WatchResponse) => message.events.forEach(apply),
    onReset: list.reload,
  };
  const watch = useWatch(follows ? watcher : undefined, [list.data]);
  return { list, watch, rows: useMemo(() => [...byId.values()], [byId, version]) };
}
