// Converts cluster time, against which tokens and leases expire, to this browser's clock.
import { type Duration, type Timestamp, timestampMs } from "@bufbuild/protobuf/wkt";

/** Smaller differences come from rounding and latency. */
const TOLERANCE_MILLISECONDS = 2000;

/** Cluster time minus the browser's time, in milliseconds. */
let offset = 0;

/** Learns the cluster's time from a token or lease that has just arrived. */
export function observeClock(rows: readonly { expireTime?: Timestamp; ttl?: Duration }[]): void {
  const row = rows.find((each) => each.expireTime && each.ttl);
  if (!row?.expireTime || !row.ttl) return;
  // The TTL is rounded down to seconds.
  const observed = timestampMs(row.expireTime) - Number(row.ttl.seconds) * 1000 - 500 - Date.now();
  if (Math.abs(observed - offset) > TOLERANCE_MILLISECONDS) offset = observed;
}

/** Returns a cluster time in milliseconds by this browser's clock. */
export function localTime(time: Timestamp | undefined): number | undefined {
  return time && timestampMs(time) - offset;
}
