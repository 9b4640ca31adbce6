// Shows which versions the next write of a secret removes.
import type { ComponentChildren } from "preact";
import { loadCan } from "../../api/capabilities";
import { orElse } from "../../api/errors";
import { read } from "../../api/http";
import { Notice } from "../../components/states";
import { plural } from "../../lib/format";
import type { KvPath, Metadata } from "./kv";

/** The server's limit if neither the mount nor the secret sets one. */
const DEFAULT_MAX_VERSIONS = 10;

/** Returns the mount's `max_versions`, or null if the token may not read it. */
export async function readMountLimit({ mount }: KvPath, signal: AbortSignal): Promise<number | null> {
  const path = `${mount.path}config`;
  if (!(await loadCan([path]))(path, "read")) return null;

  return (await orElse(read<{ max_versions: number }>(path, { signal }), undefined, "denied"))?.max_versions ?? null;
}

function describeVersions(versions: number[]): string {
  const [first = 0, last = 0] = [versions[0], versions.at(-1)];
  const isRange = versions.length > 2 && last - first === versions.length - 1;

  if (isRange) return `versions ${first} to ${last}`;
  return `${versions.length === 1 ? "version" : "versions"} ${new Intl.ListFormat("en-US").format(versions.map(String))}`;
}

interface Props {
  metadata: Metadata;
  mountLimit: number | null;
  /** Shown if the write removes no version. */
  children?: ComponentChildren;
}

export function RetentionNotice({ metadata, mountLimit, children }: Props): ComponentChildren {
  // The greater limit applies, so an unknown one removes the most if it is 1.
  const limit = Math.max(metadata.max_versions, mountLimit ?? 1) || DEFAULT_MAX_VERSIONS;
  const removed = Object.entries(metadata.versions)
    .filter(([version, { destroyed }]) => !destroyed && Number(version) <= metadata.current_version + 1 - limit)
    .map(([version]) => Number(version));
  if (removed.length === 0) return children;

  return (
    <Notice tone="warning">
      {mountLimit === null
        ? `This may permanently remove ${describeVersions(removed)}. That depends on the mount's limit, which your token cannot read.`
        : `This permanently removes ${describeVersions(removed)}, because the secret keeps ${plural(limit, "version")}.`}
    </Notice>
  );
}
