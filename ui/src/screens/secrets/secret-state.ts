// Loads a secret with its metadata, and keeps both current with a watch.
import { useState } from "preact/hooks";
import { type Can, loadCan } from "../../api/capabilities";
import { orElse } from "../../api/errors";
import type { WatchState } from "../../api/grpc";
import { type KvEvent, KvOperation } from "../../gen/tenure/v1/kv_watch_pb";
import { type Loaded, useLoad, useThrottled } from "../../lib/hooks";
import { type KvPath, type Metadata, readMetadata, readSecret, type Secret } from "./kv";
import { findNewName, type Removal } from "./renames";
import { useKvWatch } from "./watch";

const RELOAD_INTERVAL_MILLISECONDS = 500;

export interface SecretState {
  can: Can;
  /** The requested version. Undefined if the token may not read it. */
  secret?: Secret;
  metadata?: Metadata;
}

async function loadState(path: KvPath, version: number | undefined, signal: AbortSignal): Promise<SecretState> {
  const can = await loadCan(
    (["data", "metadata", "delete", "undelete", "destroy", "move"] as const).map((endpoint) => path.api(endpoint)),
  );
  const [secret, metadata] = await Promise.all([
    can(path.api("data"), "read") ? readSecret(path, version, signal) : undefined,
    path.versioned && can(path.api("metadata"), "read")
      ? orElse(readMetadata(path, signal), undefined, "not-found", "denied")
      : undefined,
  ]);
  return { can, secret, metadata };
}

/** Returns the latest version, as far as the token can see it. */
export function latestOf({ secret, metadata }: SecretState): Secret {
  const version = secret?.version || (metadata?.current_version ?? 0);

  return { fields: secret?.fields, version, info: secret?.info ?? metadata?.versions[version] };
}

/**
 * Returns whether a watch starts at the displayed version. A replaced secret can have the same version number, so the
 * metadata decides. That avoids a second audited read of the values.
 */
async function isDisplayed(path: KvPath, { secret, metadata }: SecretState, event?: KvEvent): Promise<boolean> {
  if (!metadata || !secret?.fields || event?.deleted || Number(event?.version) !== secret.version) return false;
  const current = await readMetadata(path).catch(() => undefined);

  return current?.versions[secret.version]?.created_time === secret.info?.created_time;
}

export interface LiveSecret {
  loaded: Loaded<SecretState>;
  watch: WatchState;
  /** Set if the secret was renamed while the page was open. */
  renamedTo?: KvPath;
}

export function useSecret(path: KvPath, version: number | undefined): LiveSecret {
  const loaded = useLoad((signal) => loadState(path, version, signal), [version]);
  const reload = useThrottled(loaded.reload, RELOAD_INTERVAL_MILLISECONDS);
  const [removal, setRemoval] = useState<Removal>();
  const state = loaded.data;

  const watch = useKvWatch(path, state?.secret !== undefined, ({ events, stateComplete }) => {
    const removed = events.find(({ operation }) => operation === KvOperation.REMOVE);
    if (removed && state?.secret?.info) setRemoval({ revision: removed.revision, secret: state.secret });

    if (stateComplete && state) void isDisplayed(path, state, events[0]).then((same) => same || reload());
    else if (events.length > 0) reload();
  });
  const renamedTo = useLoad(async (signal) => removal && findNewName(path, removal, signal), [removal]).data;

  return { loaded, watch, renamedTo };
}
