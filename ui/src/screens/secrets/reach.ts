// Finds the folders and secrets that the token can reach.
import { loadCan } from "../../api/capabilities";
import { orElse } from "../../api/errors";
import { list } from "../../api/http";
import { type Mount, visibleMounts } from "../../api/mounts";
import { loadRules, type Rule, segmentMatches } from "../../api/rules";
import { mapLimited } from "../../lib/async";
import { compareText } from "../../lib/format";
import { holdsSecrets, KvPath, listFolder } from "./kv";

/** Bounds the requests of a search by a token that cannot `scan`. */
const MAX_LISTED_FOLDERS = 2000;

/** A folder or secret that a policy rule names. */
export interface Grant {
  path: KvPath;
  capabilities: Set<string>;
}

export interface Territory {
  mounts: Mount[];
  grants: Grant[];
}

/** Returns the deepest path under `prefix` that contains everything that the rule matches there. */
function literalName(rule: Rule, prefix: string): string | undefined {
  const head = prefix.split("/").slice(0, -1);
  if (!head.every((segment, index) => segmentMatches(rule, index, segment))) return undefined;
  const rest = rule.segments.slice(head.length);
  const wildcard = rest.findIndex((segment, index) => segment === "+" || (rule.glob && index === rest.length - 1));
  return wildcard < 0
    ? rest.join("/")
    : rest
        .slice(0, wildcard)
        .map((segment) => `${segment}/`)
        .join("");
}

export function findGrants(mounts: readonly Mount[], rules: readonly Rule[]): Grant[] {
  const grants = new Map<string, Grant>();
  for (const mount of mounts) {
    const root = new KvPath(mount, "");
    for (const endpoint of ["data", "metadata"] as const) {
      for (const rule of rules) {
        let name = literalName(rule, root.api(endpoint));
        if (name === undefined) continue;
        // A rule for listing may leave out the folder's trailing slash.
        if (rule.capabilities.join() === "list" && /[^/]$/.test(name)) name += "/";
        const grant = grants.get(mount.path + name) ?? { path: root.child(name), capabilities: new Set() };
        for (const capability of rule.capabilities)
          if (endpoint === "data" || capability === "list") grant.capabilities.add(capability);
        grants.set(mount.path + name, grant);
      }
    }
  }
  const isPrivate = (grant: Grant) => Number(grant.path.mount.type === "cubbyhole");
  return [...grants.values()].sort((a, b) => isPrivate(a) - isPrivate(b) || compareText(a.path.full, b.path.full));
}

export async function loadTerritory(signal: AbortSignal): Promise<Territory> {
  const [{ secret }, rules] = await Promise.all([visibleMounts(signal), loadRules()]);
  const mounts = secret.filter(holdsSecrets);
  return { mounts, grants: findGrants(mounts, rules) };
}

/** Returns the entry of a folder that leads to `name`, which is relative to that folder. */
export const firstSegment = (name: string) => /^[^/]*\/?/.exec(name)?.[0] ?? "";

/** Lists a folder. If that is denied, returns the entries that lead to the token's grants. */
export async function listReachable(
  folder: KvPath,
  grants: readonly Grant[],
  signal: AbortSignal,
): Promise<{ names: string[]; denied: boolean }> {
  const names = await orElse(listFolder(folder, signal), undefined, "denied");
  if (names) return { names, denied: false };
  const below = grants
    .map(({ path }) => path.full)
    .filter((full) => full.startsWith(folder.full) && full !== folder.full);
  return { names: [...new Set(below.map((full) => firstSegment(full.slice(folder.full.length))))], denied: true };
}

export interface Found {
  paths: KvPath[];
  /** The number of folders that were not listed, because that is denied or there are too many. */
  skipped: number;
}

/** Returns the secrets under the folders, at any depth. */
export async function findSecrets(
  roots: readonly KvPath[],
  grants: readonly Grant[],
  signal: AbortSignal,
): Promise<Found> {
  const found = new Map<string, KvPath>();
  const visited = new Set<string>();
  let skipped = 0;
  const can = await loadCan(roots.map((root) => root.api("metadata")));
  const expand = async (path: KvPath): Promise<KvPath[]> => {
    if (!path.isFolder) found.set(path.full, path);
    if (!path.isFolder || visited.has(path.full)) return [];
    visited.add(path.full);
    if (path.watchable && can(path.api("metadata"), "scan")) {
      const scan = await orElse(
        list(path.api("metadata"), { query: { scan: "true" }, signal }),
        undefined,
        "denied",
        "invalid",
      );
      if (scan) return scan.keys.map((name) => path.child(name));
    }
    const { names, denied } =
      visited.size > MAX_LISTED_FOLDERS ? { names: [], denied: true } : await listReachable(path, grants, signal);
    if (denied) skipped += 1;
    return names.map((name) => path.child(name));
  };
  for (let level = roots; level.length > 0;) level = (await mapLimited(level, 4, expand)).flat();
  return { paths: [...found.values()].sort((a, b) => compareText(a.full, b.full)), skipped };
}
