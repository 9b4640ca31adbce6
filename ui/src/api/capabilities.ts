// Decides which actions to show. The server still authorizes every request.
import { useLoad } from "../lib/hooks";
import { ApiError, orElse } from "./errors";
import { isOwnTokenPath, write } from "./http";
import { policyScope, session } from "./session";

const MAX_PATHS_PER_REQUEST = 256;
const CACHE_MILLISECONDS = 10_000;
/** Stands for the capabilities of a token that may not look them up. Its actions are all shown. */
const UNKNOWN = ["root"];

export type Capability = "create" | "read" | "update" | "patch" | "delete" | "list" | "scan" | "sudo";

export interface Can {
  /** Whether the token has any of the capabilities on the path. False until `ready`. */
  (path: string, ...anyOf: Capability[]): boolean;
  ready: boolean;
}

const cache = new Map<string, Promise<string[]>>();
let batch: { paths: string[]; result: Promise<Record<string, string[]>> } | undefined;
session.subscribe(() => cache.clear());

/** Returns the token's capabilities on a path. Calls in the same task share one request. */
function lookUp(localPath: string): Promise<string[]> {
  const { namespace, prefix } = policyScope();
  const path = isOwnTokenPath(localPath) ? localPath : prefix + localPath;

  const cached = cache.get(path);
  if (cached) return cached;
  if (!batch || batch.paths.length === MAX_PATHS_PER_REQUEST) {
    const paths: string[] = [];
    const fetchBatch = async () => {
      if (batch?.paths === paths) batch = undefined;
      setTimeout(() => paths.forEach((each) => cache.delete(each)), CACHE_MILLISECONDS);
      const request = write<Record<string, string[]>>(
        "sys/capabilities-self",
        { paths },
        { idempotent: true, namespace },
      );
      return (await orElse(request, undefined, "denied", "invalid"))?.data ?? {};
    };
    batch = { paths, result: Promise.resolve().then(fetchBatch) };
  }
  batch.paths.push(path);
  const result = batch.result.then((found) => (Object.hasOwn(found, path) ? found[path] : undefined) ?? UNKNOWN);
  cache.set(path, result);
  result.catch(() => cache.delete(path));
  return result;
}

function checker(granted?: Map<string, string[]>): Can {
  const can = (path: string, ...anyOf: Capability[]) =>
    ["root", ...anyOf].some((each) => granted?.get(path)?.includes(each));
  return Object.assign(can, { ready: granted !== undefined });
}

/** Looks up the token's capabilities on `paths`. A path to list needs its trailing slash. */
export async function loadCan(paths: readonly string[]): Promise<Can> {
  return checker(new Map(await Promise.all(paths.map(async (path) => [path, await lookUp(path)] as const))));
}

/** The hook form of `loadCan`. */
export function useCan(paths: readonly string[]): Can {
  return useLoad(() => loadCan(paths), [JSON.stringify(paths)]).data ?? checker();
}

/** Asks before a token that cannot check whether `path` exists, but can overwrite it, creates it. */
export async function confirmBlindWrite(path: string): Promise<void> {
  const mayOverwrite = (await loadCan([path]))(path, "update");
  if (
    mayOverwrite &&
    !confirm(`Your token cannot check whether ${path} exists. If it does, this overwrites it. Continue?`)
  ) {
    throw new ApiError("invalid", "Nothing was saved.");
  }
}
