// Waiting, visibility and bounded concurrency.
import { Store } from "./store";

/** Whether the tab is visible. Hidden tabs neither poll nor hold streams. */
export const visible = new Store(!document.hidden);
document.addEventListener("visibilitychange", () => visible.set(!document.hidden));

/** Resolves after `milliseconds`, or as soon as `signal` aborts. */
export function sleep(milliseconds: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    if (signal?.aborted) return resolve();
    const finish = () => {
      clearTimeout(timer);
      signal?.removeEventListener("abort", finish);
      resolve();
    };
    const timer = setTimeout(finish, milliseconds);
    signal?.addEventListener("abort", finish);
  });
}

/** Returns the delay before retry number `attempt`, which starts at 0. */
export function backoffMilliseconds(attempt: number): number {
  return Math.min(200 * 2 ** attempt, 4000) * (0.75 + Math.random() / 2);
}

/** Maps `items` with at most `limit` calls in flight, and keeps their order. */
export async function mapLimited<T, R>(items: readonly T[], limit: number, map: (item: T) => Promise<R>): Promise<R[]> {
  const results: R[] = [];
  const queue = items.entries();
  const work = async () => {
    for (const [index, item] of queue) results[index] = await map(item);
  };
  await Promise.all(Array.from({ length: limit }, work));
  return results;
}

/** Returns 128 random bits in hex. `crypto.randomUUID` is unavailable without TLS. */
export function randomId(): string {
  return Array.from(crypto.getRandomValues(new Uint8Array(16)), (byte) => byte.toString(16).padStart(2, "0")).join("");
}
