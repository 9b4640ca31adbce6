// Reads and writes kv secrets of both versions, and cubbyhole secrets.
import { ApiError, MAYBE_APPLIED } from "../../api/errors";
import { list, read, request, send } from "../../api/http";
import type { Mount } from "../../api/mounts";
import { nodeTime } from "../../api/node";
import { joinObject, parseJson, splitObject } from "../../lib/json";
import { href, type Query } from "../../lib/router";
import { type Fields, sameFields } from "./fields";
import { mergePatch } from "./patch";

/** A secret, or a folder if its name is empty or ends with a slash. */
export class KvPath {
  constructor(
    readonly mount: Mount,
    /** The path within the mount. */
    readonly name: string,
  ) {}

  /** Returns the path in the mount that contains `full`, if any. */
  static resolve(mounts: readonly Mount[], full: string): KvPath | undefined {
    const mount = mounts.find(({ path }) => `${full}/`.startsWith(path));
    return mount && new KvPath(mount, full.slice(mount.path.length));
  }

  get full(): string {
    return this.mount.path + this.name;
  }

  get isFolder(): boolean {
    return this.full.endsWith("/");
  }

  get versioned(): boolean {
    return this.mount.options?.version === "2";
  }

  get watchable(): boolean {
    return this.mount.type === "kv";
  }

  /** The last segment, or the whole path of a mount. */
  get title(): string {
    return /[^/]+\/?$/.exec(this.name)?.[0] ?? this.mount.path;
  }

  get parent(): KvPath | undefined {
    return this.name === "" ? undefined : new KvPath(this.mount, this.name.replace(/[^/]*\/?$/, ""));
  }

  child(name: string): KvPath {
    return new KvPath(this.mount, this.name + name);
  }

  /** Returns the API path, which has `endpoint` as a segment in kv version 2. */
  api(endpoint: "data" | "metadata" | "detailed-metadata" | "delete" | "undelete" | "destroy" | "move"): string {
    return this.versioned ? `${this.mount.path}${endpoint}/${this.name}` : this.full;
  }

  href(query?: Query): string {
    return href("secrets", this.full, query);
  }

  crumbs(): [string, string][] {
    const { parent } = this;
    return parent ? [...parent.crumbs(), [parent.title.slice(0, -1), parent.href()]] : [["Secrets", href("secrets")]];
  }
}

/** Returns why a typed name is not that of a secret, if it is not. */
export const nameProblem = (name: string) =>
  /^\/|\/\/|\/$/.test(name) ? "A name cannot start or end with a slash, or have two in a row." : undefined;

export const holdsSecrets = (mount: Mount) => mount.type === "kv" || mount.type === "cubbyhole";

export interface VersionInfo {
  created_time: string;
  /** Empty, or a time that may be in the future. */
  deletion_time: string;
  destroyed: boolean;
}

export interface Metadata {
  current_version: number;
  created_time: string;
  updated_time: string;
  max_versions: number;
  cas_required: boolean;
  delete_version_after: string;
  current_metadata_version?: number;
  custom_metadata: Record<string, string> | null;
  versions: Record<string, VersionInfo>;
}

export interface Secret {
  /** Undefined if the secret does not exist, or the version is deleted or destroyed. */
  fields?: Fields;
  /** 0 if the secret does not exist or has no versions. */
  version: number;
  info?: VersionInfo;
}

export const isDeleted = (info: VersionInfo) =>
  info.deletion_time !== "" && Date.parse(info.deletion_time) <= nodeTime() + 2000;

export const isReadable = (info: VersionInfo) => !info.destroyed && !isDeleted(info);

function member(json: string | undefined, key: string): string | undefined {
  const source = json?.startsWith("{") ? splitObject(json).find(([name]) => name === key)?.[1] : undefined;
  return source === "null" ? undefined : source;
}

export async function readSecret(path: KvPath, version?: number, signal?: AbortSignal): Promise<Secret> {
  const response = await send("GET", path.api("data"), { query: { version }, signal, allowNotFound: true });
  const body = member(await response.text(), "data");
  const data = path.versioned ? member(body, "data") : body;
  const metadata = path.versioned ? member(body, "metadata") : undefined;
  const info = metadata === undefined ? undefined : (parseJson(metadata) as VersionInfo & { version: number });
  return { fields: data === undefined ? undefined : new Map(splitObject(data)), version: info?.version ?? 0, info };
}

export function readMetadata(path: KvPath, signal?: AbortSignal): Promise<Metadata> {
  return read<Metadata>(path.api("metadata"), { signal });
}

export async function listFolder(folder: KvPath, signal?: AbortSignal): Promise<string[]> {
  return (await list(folder.api("metadata"), { signal })).keys;
}

/** Returns whether two reads of a secret found the same state. */
export function sameState(one: Secret, other: Secret): boolean {
  if (one.version !== other.version || Boolean(one.fields) !== Boolean(other.fields)) return false;
  return one.info?.created_time === other.info?.created_time && sameFields(one.fields, other.fields);
}

export const conflict = () =>
  new ApiError("invalid", "The secret was changed by someone else. Nothing was saved.", "CAS_MISMATCH");

/**
 * Replaces a secret if it is still as `base` describes it, and otherwise fails with CAS_MISMATCH.
 * The creation time identifies the version, whose number another secret of the same name can have too.
 * Without versions there is no check-and-set, so the secret is read again just before the write.
 * Without `base`, the write is unconditional. A PATCH sends only the differences from `base`.
 */
export async function writeSecret(
  path: KvPath,
  fields: Fields,
  base: Secret | undefined,
  method: "POST" | "PATCH" = "POST",
): Promise<void> {
  const data = method === "PATCH" ? mergePatch(base?.fields, fields) : joinObject(fields);
  if (!path.versioned && base && !sameState(base, await readSecret(path))) throw conflict();
  try {
    const options = { cas: base?.version, cas_created_time: base?.info?.created_time };
    const body = path.versioned ? `{"options":${JSON.stringify(options)},"data":${data}}` : data;
    await request(method, path.api("data"), { body, deduplicate: true });
  } catch (error) {
    const message = error instanceof ApiError ? error.message : "";
    throw message.includes("check-and-set parameter did not match") && !message.includes(MAYBE_APPLIED)
      ? conflict()
      : error;
  }
}
