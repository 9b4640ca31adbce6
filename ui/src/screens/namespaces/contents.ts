// Takes stock of a namespace before its deletion. Whatever cannot be read is reported, never taken as empty.
import type { CallOptions } from "@connectrpc/connect";
import { ApiError, orElse, toApiError } from "../../api/errors";
import { client, inNamespace } from "../../api/grpc";
import { read } from "../../api/http";
import { type Mount, type MountTable, sortedMounts } from "../../api/mounts";
import { PolicyService } from "../../gen/tenure/v1/policy_pb";
import { SecretsService } from "../../gen/tenure/v1/secrets_pb";
import { pages } from "../../lib/progressive";
import { leases } from "../leases/model";
import { KvPath } from "../secrets/kv";
import { tokens } from "../tokens/model";

/** Each request is audited, so a count stops after this many pages. */
const MAX_PAGES = 50;
const BUILT_IN_MOUNTS = /^(ns_)?(cubbyhole|identity|system|token)$/;

export interface Stock {
  title: string;
  count: number;
  names: string[];
  /** Why there may be more than `count`. */
  gap?: string;
}

/** One page of a list, or of a count. */
type Batch = string[] | number;

async function* keysOf(path: string, options: CallOptions): AsyncGenerator<string[]> {
  const empty = { keys: [], nextPageToken: "" };
  const responses = pages((position) =>
    orElse(client(SecretsService).list({ path, ...position }, options), empty, "not-found"),
  );

  for await (const page of responses) yield page.keys;
}

async function* countKeys(path: string, options: CallOptions): AsyncGenerator<Batch> {
  for await (const keys of keysOf(path, options)) yield keys.length;
}

async function readMounts(table: string, namespace: string, signal: AbortSignal): Promise<Mount[]> {
  const mounts = sortedMounts(await read<MountTable>(table, { namespace, signal }));

  return mounts.filter(({ type }) => !BUILT_IN_MOUNTS.test(type));
}

async function* mountNames(mounts: Promise<Mount[]>): AsyncGenerator<Batch> {
  yield (await mounts).map(({ path, type }) => `${path} (${type})`);
}

/** Walks the folders, because few policies allow `scan`. A folder that is denied does not hide the others. */
async function* countSecrets(mounts: Promise<Mount[]>, options: CallOptions): AsyncGenerator<Batch> {
  const stores = (await mounts).filter(({ type }) => type === "kv" || type === "generic");
  const folders = stores.map((mount) => new KvPath(mount, "").api("metadata"));
  let failure: ApiError | undefined;

  for (const folder of folders) {
    try {
      for await (const keys of keysOf(folder, options)) {
        const subfolders = keys.filter((key) => key.endsWith("/"));
        folders.push(...subfolders.map((key) => folder + key));
        yield keys.length - subfolders.length;
      }
    } catch (cause) {
      failure = toApiError(cause);
      if (failure.kind !== "denied") break;
      yield 0;
    }
  }

  if (failure) throw failure;
}

async function* policyNames(options: CallOptions): AsyncGenerator<Batch> {
  for await (const page of pages((position) => client(PolicyService).listPolicies(position, options))) yield page.names;
}

async function* countTokens(options: CallOptions): AsyncGenerator<Batch> {
  for await (const page of pages(({ pageToken }) => tokens.countTokens({ pageToken }, options)))
    yield page.groups.reduce((sum, group) => sum + group.count, 0);
}

async function* countLeases(options: CallOptions): AsyncGenerator<Batch> {
  for await (const page of pages(({ pageToken }) => leases.countLeases({ pageToken }, options))) {
    yield Number(page.count);
    if (page.ownLeasesOnly) throw new ApiError("denied", "Only your own leases were counted.");
  }
}

type Source = readonly [title: string, permission: string, batches: AsyncIterable<Batch>];

async function addUp([title, permission, batches]: Source, signal: AbortSignal): Promise<Stock> {
  const stock: Stock = { title, count: 0, names: [] };
  let pageCount = 0;

  try {
    for await (const batch of batches) {
      stock.count += typeof batch === "number" ? batch : batch.length;
      if (typeof batch !== "number") stock.names.push(...batch);

      pageCount += 1;
      if (pageCount === MAX_PAGES) return { ...stock, gap: "There are too many to count." };
    }
    return stock;
  } catch (cause) {
    if (signal.aborted) return { ...stock, gap: "Counting took too long." };

    const { kind, message } = toApiError(cause);
    return { ...stock, gap: kind === "denied" ? `Needs ${permission}.` : message };
  }
}

/** Never fails. When `signal` aborts, it returns the counts so far. */
export function takeStock(namespace: string, signal: AbortSignal): Promise<Stock[]> {
  const options = inNamespace(namespace, signal);
  const engines = readMounts("sys/mounts", namespace, signal);

  const sources: Source[] = [
    ["Secrets engines", "read on sys/mounts", mountNames(engines)],
    ["Secrets in kv engines", "read on sys/mounts, and list on every folder", countSecrets(engines, options)],
    ["Auth methods", "read on sys/auth", mountNames(readMounts("sys/auth", namespace, signal))],
    ["Policies", "list on sys/policies/acl", policyNames(options)],
    ["Entities", "list on identity/entity/name", countKeys("identity/entity/name", options)],
    ["Groups", "list on identity/group/name", countKeys("identity/group/name", options)],
    ["Service tokens", "list and sudo on auth/token/accessors", countTokens(options)],
    ["Leases", "list and sudo on sys/leases/lookup", countLeases(options)],
  ];

  return Promise.all(sources.map((source) => addUp(source, signal)));
}
