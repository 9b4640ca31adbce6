import { setTimeout as sleep } from "node:timers/promises";
import { ServiceError, status } from "@grpc/grpc-js";
import { connect } from "./connect";
import { Session } from "./session";
import { KvServiceClient } from "./tenure/v1/kv";
import { KvEvent, KvServiceWatchResponse } from "./tenure/v1/kv_watch";

const RESUMABLE = [status.UNAVAILABLE, status.CANCELLED, status.RESOURCE_EXHAUSTED, status.DEADLINE_EXCEEDED];

/** Yields the current state of a secret and then each change, across failovers and logins. */
export async function* watch(session: Session, mount: string, path: string): AsyncGenerator<KvEvent> {
  let startRevision: bigint | undefined;
  for (;;) {
    const token = session.token;
    const stream = connect(KvServiceClient).watch({ mount, path, startRevision }, token);
    try {
      for await (const { events, revision } of stream as AsyncIterable<KvServiceWatchResponse>) {
        yield* events ?? [];
        if (revision) startRevision = revision + 1n;
      }
    } catch (error) {
      const { code } = error as ServiceError;
      if (code === status.OUT_OF_RANGE) startRevision = undefined; // The changes were compacted.
      else if (code === status.UNAUTHENTICATED && token === session.token) await session.logIn();
      else if (code !== status.UNAUTHENTICATED && !RESUMABLE.includes(code)) throw error;
    } finally {
      stream.cancel();
    }
    await sleep(500);
  }
}
