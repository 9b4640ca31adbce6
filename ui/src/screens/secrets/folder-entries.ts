// Loads a folder's entries, and keeps them current with a watch.
import { timestampMs } from "@bufbuild/protobuf/wkt";
import { useMemo, useState } from "preact/hooks";
import { useCan } from "../../api/capabilities";
import { list } from "../../api/http";
import { type KvEvent, KvOperation } from "../../gen/tenure/v1/kv_watch_pb";
import { compareText } from "../../lib/format";
import { useLoad, useThrottled } from "../../lib/hooks";
import type { KvPath, Metadata } from "./kv";
import { firstSegment, type Grant, listReachable } from "./reach";
import { type Batch, useKvWatch } from "./watch";

/** Larger folders are shown without update times, which cost a metadata read per secret. */
const MAX_DETAILED_ENTRIES = 1000;
const RELOAD_INTERVAL_MILLISECONDS = 1000;

/** What the watch has reported about an entry, or about a secret at any depth. */
interface Status {
  version?: number;
  deleted?: boolean;
  changedAt?: number;
}

function applyEvent(status: Status | undefined, event: KvEvent, direct: boolean): Status {
  const changedAt = event.time ? timestampMs(event.time) : undefined;
  if (!direct || !event.latest) return { ...status, changedAt: changedAt ?? status?.changedAt };
  const deleted = event.deleted || event.operation === KvOperation.DELETE || event.operation === KvOperation.DESTROY;
  return { version: Number(event.version), deleted, changedAt };
}

export type Entries = ReturnType<typeof useEntries>;

export function useEntries(path: KvPath, grants: Grant[]) {
  const can = useCan([path.api("detailed-metadata")]);
  const listing = useLoad(async (signal) => {
    const { names, denied } = await listReachable(path, grants, signal);
    return {
      denied,
      names: names.sort((a, b) => Number(b.endsWith("/")) - Number(a.endsWith("/")) || compareText(a, b)),
    };
  }, []);
  const known = useMemo(() => new Set(listing.data?.names), [listing.data]);
  const detailed =
    path.versioned &&
    can(path.api("detailed-metadata"), "list") &&
    known.size > 0 &&
    known.size <= MAX_DETAILED_ENTRIES;
  const details = useLoad(
    async (signal) =>
      detailed ? (await list<Metadata>(path.api("detailed-metadata"), { signal })).key_info : undefined,
    [detailed],
  );

  const [statuses, setStatuses] = useState<ReadonlyMap<string, Status>>(new Map());
  /** Whether each secret, at any depth, exists after its last change since the watch started. */
  const [existence, setExistence] = useState<ReadonlyMap<string, boolean>>(new Map());
  /** Changes before each start of the watch may have been missed. */
  const [watchStarts, setWatchStarts] = useState(0);
  const reload = useThrottled(listing.reload, RELOAD_INTERVAL_MILLISECONDS);
  const watch = useKvWatch(path, listing.data?.denied === false, ({ events, stateComplete }: Batch) => {
    if (events.length === 0 && !stateComplete) return;
    const name = (event: KvEvent) => event.path.slice(path.name.length);
    const entry = (event: KvEvent) => firstSegment(name(event));
    const mayRemove = stateComplete || events.some((event) => event.operation === KvOperation.REMOVE);
    if (mayRemove || events.some((event) => !known.has(entry(event)))) reload();
    if (stateComplete) setWatchStarts((count) => count + 1);

    const changes = events.map((event) => [name(event), event.operation !== KvOperation.REMOVE] as const);
    setExistence((previous) => {
      if (stateComplete) return new Map();
      return changes.every(([key, exists]) => previous.get(key) === exists)
        ? previous
        : new Map([...previous, ...changes]);
    });

    setStatuses((previous) => {
      const next = new Map(stateComplete ? [] : previous);
      for (const event of events) {
        for (const key of new Set([entry(event), name(event)]))
          next.set(key, applyEvent(next.get(key), event, key === name(event)));
        if (event.operation === KvOperation.REMOVE) next.delete(name(event));
      }
      return next;
    });
  });

  const versionOf = (name: string) => statuses.get(name)?.version ?? details.data?.[name]?.current_version;
  const updatedAt = (name: string) => statuses.get(name)?.changedAt ?? details.data?.[name]?.updated_time;
  return { listing, watch, count: known.size, detailed, statuses, existence, watchStarts, versionOf, updatedAt };
}
