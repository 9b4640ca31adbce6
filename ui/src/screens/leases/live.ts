// Keeps a list of leases current. Events apply at once, and the list is read again for the facts that they omit.
import { useMemo, useRef, useState } from "preact/hooks";
import { useCan } from "../../api/capabilities";
import { orElse } from "../../api/errors";
import { useWatch, type WatchState } from "../../api/grpc";
import type { WatchResponse } from "../../gen/tenure/v1/lease_pb";
import { mapLimited } from "../../lib/async";
import { useInterval, useThrottled } from "../../lib/hooks";
import { type Progressive, useProgressive } from "../../lib/progressive";
import { covers, type Lease, type LeaseList, leases, listLeases, toLease, watchPath } from "./model";
import { LeaseTracker } from "./tracker";

const RENDER_MILLISECONDS = 300;
/** The pauses between two lists. A token's renewal has no event, so even an idle list is read again. */
const PAUSE_MILLISECONDS = { changed: 500, revoking: 3000, idle: 15_000 };
/** A long list is read less often, because it burdens the server and its audit log. */
const PAUSE_MILLISECONDS_PER_ROW = 5;
/** A list up to this size is read again periodically. */
const POLL_ROWS_MAX = 2000;
/** After this many early lists in a row, leases that keep changing are listed only as often as idle ones. */
const EARLY_LISTS_MAX = 10;
const LOOKUPS_PER_LIST_MAX = 20;
const CONCURRENT_LOOKUPS = 4;

export interface LiveLeases {
  list: Progressive<LeaseList>;
  rows: readonly Lease[];
  watch: WatchState;
  isTooLongToPoll: boolean;
}

/** Adds the caller's own leases that are still being revoked, which a list includes only with `sudo`. */
async function withOwnRevocations(list: LeaseList, tracker: LeaseTracker, signal: AbortSignal): Promise<LeaseList> {
  const missing = tracker.missingFrom(list).filter(({ id }) => !covers(list, id));
  const unverified = new Set(missing.map(({ id }) => id));
  const rows = [...list.rows];

  const lookUp = async (leaseId: string): Promise<void> => {
    const found = await orElse(leases.lookupLease({ leaseId }, { signal }), undefined, "not-found");
    if (found?.lease) rows.push(toLease(found.lease));
    unverified.delete(leaseId);
  };
  await mapLimited(missing.slice(0, LOOKUPS_PER_LIST_MAX), CONCURRENT_LOOKUPS, ({ id }) =>
    orElse(lookUp(id), undefined, "denied"),
  );

  return { ...list, rows, unverified };
}

function activityOf(rows: readonly Lease[]): keyof typeof PAUSE_MILLISECONDS {
  if (rows.some(({ unlisted }) => unlisted)) return "changed";

  return rows.some(({ ending }) => ending === "Revoking") ? "revoking" : "idle";
}

export function useLiveLeases(prefix: string): LiveLeases {
  const tracker = useMemo(() => new LeaseTracker(), [prefix]);
  /** When the last list arrived. Infinite while one is being read. */
  const listedAt = useRef(Infinity);
  const list = useProgressive<LeaseList>(
    async (publish, signal) => {
      listedAt.current = Infinity;
      try {
        return await withOwnRevocations(await listLeases(prefix, signal, publish), tracker, signal);
      } finally {
        listedAt.current = Date.now();
      }
    },
    [prefix],
  );

  const [version, setVersion] = useState(0);
  const changed = useThrottled(() => setVersion((previous) => previous + 1), RENDER_MILLISECONDS);
  useMemo(() => list.data && tracker.adopt(list.data), [list.data]);
  const rows = useMemo(() => tracker.rows, [tracker, list.data, version]);

  const isTooLongToPoll = rows.length > POLL_ROWS_MAX;
  const earlyLists = useRef(0);
  useInterval(() => {
    if (!list.complete || list.error || isTooLongToPoll) return;

    const activity = activityOf(rows);
    const pause = PAUSE_MILLISECONDS[earlyLists.current < EARLY_LISTS_MAX ? activity : "idle"];
    if (Date.now() - listedAt.current <= Math.max(pause, rows.length * PAUSE_MILLISECONDS_PER_ROW)) return;

    earlyLists.current = activity === "idle" ? 0 : earlyLists.current + 1;
    list.reload();
  }, PAUSE_MILLISECONDS.changed);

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
    onMessage: ({ events }: WatchResponse) => {
      for (const event of events) tracker.apply(event);
      if (events.length > 0) changed();
    },
    onReset: list.reload,
  };
  const watch = useWatch(follows ? watcher : undefined, [prefix]);

  return { list, watch, rows, isTooLongToPoll };
}
