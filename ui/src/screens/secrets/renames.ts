// Finds the new name of a secret that someone else has renamed.
import { orElse } from "../../api/errors";
import { client } from "../../api/grpc";
import { KvService } from "../../gen/tenure/v1/kv_pb";
import { KvOperation } from "../../gen/tenure/v1/kv_watch_pb";
import { KvPath, readSecret, type Secret } from "./kv";

/** The deletion or renaming of a secret, as a watch reported it. */
export interface Removal {
  revision: bigint;
  /** The last version that the page read. */
  secret: Secret;
}

/** Returns the secrets under `folder` that got their metadata in this revision, as a rename's destination does. */
async function arrivals(folder: KvPath, revision: bigint, signal: AbortSignal): Promise<KvPath[]> {
  const request = {
    mount: folder.mount.path,
    path: folder.name,
    prefix: true,
    omitData: true,
    startRevision: revision,
  };
  const done = new AbortController();

  try {
    for await (const message of client(KvService).watch(request, { signal: AbortSignal.any([signal, done.signal]) })) {
      if (message.revision < revision) continue;

      return message.events
        .filter((event) => event.revision === revision && event.operation === KvOperation.METADATA)
        .map((event) => new KvPath(folder.mount, event.path));
    }
    return [];
  } finally {
    done.abort();
  }
}

/** Returns undefined if the secret was deleted, or if the token cannot see its new name. */
export async function findNewName(
  path: KvPath,
  { revision, secret }: Removal,
  signal: AbortSignal,
): Promise<KvPath | undefined> {
  for (let folder = path.parent; folder && secret.info; folder = folder.parent) {
    for (const candidate of await orElse(arrivals(folder, revision, signal), [], "denied")) {
      const { info } = await readSecret(candidate, secret.version, signal);
      if (info?.created_time === secret.info.created_time) return candidate;
    }
  }
  return undefined;
}
