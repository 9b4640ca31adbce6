// Lists leases, and arranges them by path.
import { loadCan } from "../../api/capabilities";
import { localTime, observeClock } from "../../api/clock";
import { orElse } from "../../api/errors";
import { client } from "../../api/grpc";
import { read } from "../../api/http";
import { omitsDescendants } from "../../api/namespaces";
import { type LeaseInfo, LeaseService, type LeaseSummary } from "../../gen/tenure/v1/lease_pb";
import { compareText } from "../../lib/format";
import { pages, type Publish } from "../../lib/progressive";

export const MAX_LEASES = 50_000;
/** The engines that issue no leases. */
const STATIC_ENGINES = ["cubbyhole", "generic", "identity", "kv", "system", "totp", "transit"];

export const leases = client(LeaseService);

export const listPath = (prefix: string) => `sys/leases/lookup/${prefix && `${prefix}/`}`;
export const watchPath = (prefix: string) => `sys/leases/watch${prefix && `/${prefix}`}`;
export const directoryOf = (id: string) => id.slice(0, id.lastIndexOf("/") + 1);

export interface Lease {
  id: string;
  /** The accessor of the owning token, unless that is a batch token. */
  owner: string;
  ownerName: string;
  /** By this browser's clock, in milliseconds. It is the token's expiry if that is earlier than the lease's. */
  expiresAt?: number;
  /** Set if the owning token, or one of its ancestors, expires before the lease would. */
  tokenExpiresAt?: number;
  /** Set if an event changed the lease after the last list. Events omit the owner's name and expiry. */
  unlisted?: boolean;
  /** Undefined if the lease is known only from an event. */
  renewable?: boolean;
  /** Set if the lease is no longer valid. "Revoking" means that its credential may still exist. */
  ending?: "Revoked" | "Expired" | "Revoking";
}

export interface LeaseList {
  rows: readonly Lease[];
  /** The directories in which the leases of all tokens are listed. Elsewhere, only the caller's are. */
  coverage: readonly string[];
  /** A watch that starts after this revision misses no change. */
  revision: bigint;
  truncated: boolean;
  descendantsOmitted: boolean;
  /** The IDs of leases that are no longer listed, but whose revocation may still be in progress. */
  unverified?: ReadonlySet<string>;
}

export function toLease(lease: LeaseSummary | LeaseInfo): Lease {
  return {
    id: lease.leaseId,
    owner: lease.ownerAccessor,
    ownerName: lease.ownerDisplayName,
    expiresAt: localTime(lease.tokenExpireTime ?? lease.expireTime),
    tokenExpiresAt: localTime(lease.tokenExpireTime),
    renewable: lease.renewable,
    ending: lease.ttl && !lease.expireTime ? "Revoking" : undefined,
  };
}

/** Returns whether the list has the leases of all tokens at `path`, which is a lease's ID or a prefix. */
export function covers({ coverage }: Pick<LeaseList, "coverage">, path: string): boolean {
  return coverage.some((prefix) => prefix === "" || `${path}/`.startsWith(`${prefix}/`));
}

/**
 * Returns the prefixes to list for the leases under `prefix`. The default policy has an exact rule
 * for the list of all leases, so many administrators have `sudo` only on each mount's leases.
 */
async function findScopes(prefix: string, signal: AbortSignal): Promise<{ scopes: string[]; coverage: string[] }> {
  const can = await loadCan([listPath(prefix)]);
  if (can(listPath(prefix), "sudo")) return { scopes: [prefix], coverage: [prefix] };
  if (prefix !== "") return { scopes: [prefix], coverage: [] };
  const visible = await orElse(
    read<{ secret: Record<string, { type: string }> }>("sys/internal/ui/mounts", { signal }),
    undefined,
    "denied",
  );
  const mounts = Object.entries(visible?.secret ?? {}).flatMap(([path, { type }]) =>
    STATIC_ENGINES.includes(type) ? [] : [path.slice(0, -1)],
  );
  const canIn = await loadCan(mounts.map(listPath));
  const listable = mounts.filter((mount) => canIn(listPath(mount), "list"));
  const scopes = can(listPath(""), "list") || listable.length === 0 ? ["", ...listable] : listable;
  return { scopes, coverage: listable.filter((mount) => canIn(listPath(mount), "sudo")) };
}

/** Lists the leases under `prefix` that the caller can see. The prefix has no trailing slash. */
export async function listLeases(
  prefix: string,
  signal: AbortSignal,
  publish?: Publish<LeaseList>,
): Promise<LeaseList> {
  const { scopes, coverage } = await findScopes(prefix, signal);
  const found = new Map<string, Lease>();
  let revision = 0n;
  let descendantsOmitted = false;
  const result = (truncated = false) => ({
    rows: [...found.values()],
    coverage,
    revision,
    truncated,
    descendantsOmitted,
  });
  for (const scope of scopes) {
    for await (const page of pages((position) => leases.listLeases({ prefix: scope, ...position }, { signal }))) {
      revision ||= page.revision;
      descendantsOmitted ||= omitsDescendants(page.warnings);
      observeClock(page.leases);
      for (const lease of page.leases) found.set(lease.leaseId, toLease(lease));
      if (page.nextPageToken === "") break;
      if (found.size >= MAX_LEASES) return result(true);
      if (found.size > 0) publish?.(result);
    }
  }
  return result();
}

/** Lists the valid leases under `prefix`, through whichever of it and its parents reveals the most. */
export async function listValidLeases(prefix: string, signal: AbortSignal): Promise<LeaseList> {
  const segments = prefix.split("/");
  const scopes = segments.map((_, index) => segments.slice(0, index + 1).join("/")).toReversed();
  const can = await loadCan(scopes.map(listPath));
  const listable = scopes.filter((scope) => can(listPath(scope), "list"));
  const scope = listable.find((each) => can(listPath(each), "sudo"));

  const list = await (scope === undefined
    ? listLeases("", signal).catch(() => listLeases(listable[0] ?? prefix, signal))
    : listLeases(scope, signal));
  return { ...list, rows: list.rows.filter(({ id, ending }) => !ending && id.startsWith(`${prefix}/`)) };
}

/** A lease, or a directory of leases. */
export interface LeaseNode {
  /** A lease's ID, or a directory's path with its trailing slash. */
  path: string;
  name: string;
  lease?: Lease;
  children: LeaseNode[];
  /** The number of valid leases in a directory. */
  count: number;
}

/** Merges each directory that contains only one directory with it, and sorts the rest: directories by name, then leases by expiry. */
function tidy(node: LeaseNode): LeaseNode {
  const [only, second] = node.children;
  if (only && !only.lease && !second) return tidy({ ...only, name: node.name + only.name });
  return { ...node, children: arrange(node.children) };
}

function arrange(nodes: readonly LeaseNode[]): LeaseNode[] {
  const rank = ({ lease }: LeaseNode) => (lease ? (lease.expiresAt ?? Number.MAX_VALUE) : 0);
  return nodes
    .map((node) => (node.lease ? node : tidy(node)))
    .sort((left, right) => rank(left) - rank(right) || compareText(left.name, right.name));
}

export function buildTree(rows: Iterable<Lease>): LeaseNode[] {
  const root: LeaseNode = { path: "", name: "", children: [], count: 0 };
  const directories = new Map<string, LeaseNode>();
  for (const lease of rows) {
    let parent = root;
    for (const segment of lease.id.split("/").slice(0, -1)) {
      const path = `${parent.path}${segment}/`;
      let directory = directories.get(path);
      if (!directory) {
        directories.set(path, (directory = { path, name: `${segment}/`, children: [], count: 0 }));
        parent.children.push(directory);
      }
      if (!lease.ending) directory.count += 1;
      parent = directory;
    }

    // All leases of a namespace end with its ID.
    const name = lease.id.slice(parent.path.length).replace(/\.[\da-f]{32}$/, "");
    parent.children.push({ path: lease.id, name, lease, children: [], count: 0 });
  }
  return arrange(root.children);
}
