// Follows changes to a secret or a folder. Values are never streamed.
import { client, useWatch, type WatchState } from "../../api/grpc";
import { KvService } from "../../gen/tenure/v1/kv_pb";
import type { KvEvent } from "../../gen/tenure/v1/kv_watch_pb";
import type { KvPath } from "./kv";

/** A watch starts with every secret below the folder. A larger state is skipped. */
export const MAX_STATE_EVENTS = 2000;

export interface Batch {
  events: KvEvent[];
  revision: bigint;
  /** Whether the batch starts a watch, so that earlier changes may have been missed. */
  stateComplete: boolean;
}

async function* batches(path: KvPath, startRevision: bigint | undefined, signal: AbortSignal): AsyncIterable<Batch> {
  const request = { mount: path.mount.path, path: path.name, prefix: path.isFolder, omitData: true };
  if (startRevision === undefined) {
    const skip = new AbortController();
    let state: KvEvent[] | undefined = [];
    for await (const message of client(KvService).watch(request, { signal: AbortSignal.any([signal, skip.signal]) })) {
      if (!state) {
        yield message;
        continue;
      }
      state.push(...message.events);
      if (state.length > MAX_STATE_EVENTS) break;
      if (!message.stateComplete) continue;
      yield { ...message, events: state };
      state = undefined;
    }
    skip.abort();
    const revision = state?.[0]?.revision;
    if (revision === undefined) return;
    yield { events: [], revision, stateComplete: true };
    startRevision = revision + 1n;
  }
  yield* client(KvService).watch({ ...request, startRevision }, { signal });
}

export function useKvWatch(path: KvPath, enabled: boolean, onMessage: (batch: Batch) => void): WatchState {
  const open = (start: bigint | undefined, signal: AbortSignal) => batches(path, start, signal);
  return useWatch(enabled && path.watchable ? { open, onMessage } : undefined, [path.full]);
}
