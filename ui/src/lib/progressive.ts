// Loads long lists, and shows their first rows while the other pages arrive.
import { useMemo } from "preact/hooks";
import { type Loaded, useLoad } from "./hooks";
import { Store, useStore } from "./store";

/** The least time between two partial results, because each one sorts and renders the list again. */
const PUBLISH_MILLISECONDS = 400;

export interface Progressive<T> extends Loaded<T> {
  /** False while `data` is a partial result of the first load. */
  complete: boolean;
}

/** Reports a partial result. The function is called only if the result will be shown. */
export type Publish<T> = (partial: () => T) => void;

/** Like `useLoad`, but `load` can publish partial results. A reload replaces the data only when it is complete. */
export function useProgressive<T>(
  load: (publish: Publish<T>, signal: AbortSignal) => Promise<T>,
  inputs: unknown[],
): Progressive<T> {
  const first = useMemo(() => ({ partial: new Store<T | undefined>(undefined), publishedAt: 0, done: false }), inputs);
  const publish: Publish<T> = (partial) => {
    if (first.done || Date.now() - first.publishedAt < PUBLISH_MILLISECONDS) return;
    first.publishedAt = Date.now();
    first.partial.set(partial());
  };
  const loaded = useLoad((signal) => load(publish, signal).finally(() => (first.done = true)), inputs);
  const partial = useStore(first.partial);
  return { ...loaded, data: loaded.data ?? (loaded.error ? undefined : partial), complete: loaded.data !== undefined };
}

/** Yields the pages of a gRPC list. `read` gets a small page size first, so that rows appear quickly. */
export async function* pages<Page extends { nextPageToken: string }>(
  read: (page: { pageToken: string; pageSize: number }) => Promise<Page>,
): AsyncGenerator<Page> {
  let page = await read({ pageToken: "", pageSize: 100 });
  yield page;
  while (page.nextPageToken !== "") {
    page = await read({ pageToken: page.nextPageToken, pageSize: 500 });
    yield page;
  }
}
