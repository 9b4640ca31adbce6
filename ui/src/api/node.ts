// The seal status of the node that serves the page.
import { Store } from "../lib/store";

const TIMEOUT_MILLISECONDS = 10_000;

export interface SealStatus {
  type: string;
  initialized: boolean;
  sealed: boolean;
  t: number;
  n: number;
  progress: number;
  migration: boolean;
  recovery_seal: boolean;
  cluster_name?: string;
  tenure_version: string;
  /** When the snapshot was saved. Present only if the node serves an open snapshot. */
  snapshot_time?: string;
}

export const node = new Store<{ seal?: SealStatus; unreachable: boolean }>({ unreachable: false });

let latestRequest = 0;
let clockOffset = 0;

/** Returns the node's time in milliseconds, to about a second. The browser's clock may be wrong. */
export function nodeTime(): number {
  // A snapshot's clock is frozen.
  const frozen = node.value.seal?.snapshot_time;
  return frozen ? Date.parse(frozen) : Date.now() + clockOffset;
}

function parse(response: Response): Promise<SealStatus> | undefined {
  clockOffset = Date.parse(response.headers.get("Date") ?? "") - Date.now() || 0;
  return response.ok ? (response.json() as Promise<SealStatus>) : undefined;
}

export async function refreshNode(): Promise<void> {
  const request = ++latestRequest;
  const seal = await fetch("/v1/sys/seal-status", {
    cache: "no-store",
    signal: AbortSignal.timeout(TIMEOUT_MILLISECONDS),
  })
    .then(parse)
    .catch(() => undefined);
  if (seal && request !== latestRequest && node.value.seal) return;

  const next = { seal: seal ?? node.value.seal, unreachable: !seal };
  if (JSON.stringify(next) !== JSON.stringify(node.value)) node.set(next);
}
