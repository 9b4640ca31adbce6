// Registers as a worker with a lease, and runs jobs until the lease is lost.
import { setTimeout as sleep } from "node:timers/promises";
import { describe } from "./connect";
import { HeldLease } from "./lease";
import { Session } from "./session";

// A shorter TTL may not outlive a failover.
const TTL_SECONDS = 15n;

/** Stands in for real work, which passes the signal to `fetch` or to its database driver. */
async function runJob(job: number, signal: AbortSignal): Promise<void> {
  console.log(`job ${job} started`);
  await sleep(5_000, undefined, { signal });
  console.log(`job ${job} finished`);
}

async function work(): Promise<void> {
  const session = await Session.start();
  const lease = await HeldLease.grant(session.token, "workers/example", TTL_SECONDS);
  console.log(`holding ${lease.id}`);

  try {
    // With a queue, test the lease after receiving a job, because the wait can outlast the lease.
    for (let job = 1; lease.isHeld(); job++) await runJob(job, lease.signal);
  } catch (error) {
    if (lease.isHeld()) throw error;
  }
  console.error("lost the lease:", lease.signal.reason);
}

void work()
  .catch((error: unknown) => console.error(describe(error)))
  .finally(() => process.exit(1));
