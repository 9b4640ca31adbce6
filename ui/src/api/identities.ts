// Resolves the IDs of entities and groups to names, with whichever requests the token may send.
import { mapLimited } from "../lib/async";
import { orElse } from "./errors";
import { list, read } from "./http";
import { ANY, loadReach } from "./rules";

/** Up to this many IDs are read one by one, because a list returns every entity. */
export const FEW_IDENTITIES = 20;
/** Each read is audited. These limits apply where no list provides the names. */
const MAX_READS_BY_ID = 2000;
const MAX_READS_BY_NAME = 200;

export type IdentityKind = "entity" | "group";

export interface Alias {
  id: string;
  name: string;
  mount_path?: string;
}

export interface Identity {
  name: string;
  aliases?: Alias[] | null;
}

export const isIdentityId = (value: unknown): value is string =>
  typeof value === "string" && /^[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}$/.test(value);

/** Returns whether a path of the identity backend is about entities or groups, including their aliases. */
export const kindOfPath = (path: string): IdentityKind | undefined =>
  /^(?:identity\/)?(?:lookup\/)?(entity|group)(?:-alias)?(?:\/|$)/.exec(path)?.[1] as IdentityKind | undefined;

/** Returns what the IDs in a field refer to. `owner` is the kind of the path that has the field. */
export function kindOfField(name: string, owner?: IdentityKind): IdentityKind | undefined {
  if (name === "canonical_id") return owner;

  return /^(?:(?:member|parent|direct|inherited|from|to|identity)_)?(entity|group)_ids?$/.exec(name)?.[1] as
    IdentityKind | undefined;
}

type Named = { name: string; aliases?: readonly { name: string; mount_type?: string }[] | null };

const isGenerated = (name: string): boolean => /^entity_[\da-f]{8}/.test(name);

export const aliasNames = (identity?: Partial<Named>): string =>
  [...new Set(identity?.aliases?.map(({ name }) => name))].join(", ");

/** Returns the name with the aliases. They come first if a login generated the name. */
export function displayName(identity: Named): string {
  const aliases = aliasNames(identity);
  if (aliases === "" || aliases === identity.name) return identity.name;

  return isGenerated(identity.name) ? `${aliases} (${identity.name})` : `${identity.name} (${aliases})`;
}

/**
 * Like `displayName`, but leaves out a generated name if the entity has a login. It also leaves out role IDs, because
 * a page's title enters the browser's history.
 */
export function personName({ name, aliases }: Named): string {
  const entity = { name, aliases: aliases?.filter((alias) => alias.mount_type !== "approle") };

  return (isGenerated(entity.name) && aliasNames(entity)) || displayName(entity);
}

/** Caches the names of one kind of identity. It sends no request until it is used. */
export class IdentityNames {
  readonly known = new Map<string, Identity>();
  private readonly requests = new Map<string, Promise<unknown>>();
  private readonly prefix: string;

  constructor(readonly kind: IdentityKind) {
    this.prefix = `identity/${kind}/`;
  }

  /** Shares one request among its callers, and forgets it if it fails. */
  private once<T>(key: string, send: () => Promise<T>): Promise<T> {
    const request = (this.requests.get(key) as Promise<T> | undefined) ?? send();
    this.requests.set(key, request);
    request.catch(() => this.requests.delete(key));

    return request;
  }

  async may(capability: "read" | "list", index: "id" | "name"): Promise<boolean> {
    const paths = ["id/", "name/", `id/${ANY}`, `name/${ANY}`].map((path) => this.prefix + path);
    const reach = await this.once("capabilities", () => loadReach(paths));

    return reach(`${this.prefix}${index}/${capability === "read" ? ANY : ""}`, capability);
  }

  private readOne(path: string): Promise<void> {
    return this.once(path, async () => {
      const found = await orElse(read<Identity & { id: string }>(this.prefix + path), undefined, "denied", "not-found");
      if (found) this.known.set(found.id, { name: found.name, aliases: found.aliases });
    });
  }

  /** Loads all names with one request. Returns false if that is not allowed, or if a very large list has only IDs. */
  loadListed(): Promise<boolean> {
    return this.once("list by ID", async () => {
      if (!(await this.may("list", "id"))) return false;

      const listing = await orElse(list<Identity>(`${this.prefix}id/`), undefined, "denied", "invalid");
      for (const [id, identity] of Object.entries(listing?.key_info ?? {})) this.known.set(id, identity);

      return listing?.keys.every((id) => this.known.has(id)) ?? false;
    });
  }

  /** Loads as many names as it can without knowing their IDs. Returns whether those are all. */
  loadAll(): Promise<boolean> {
    return this.once("list by name", async () => {
      if (await this.loadListed()) return true;
      if (!(await this.may("list", "name")) || !(await this.may("read", "name"))) return false;

      const { keys } = await orElse(list(`${this.prefix}name/`), { keys: [] }, "denied");
      await mapLimited(keys.slice(0, MAX_READS_BY_NAME), 4, (name) => this.readOne(`name/${name}`));

      return keys.length <= this.known.size;
    });
  }

  /** Adds the names of `ids` to `known`, as far as they can be read. */
  async load(ids: readonly string[], signal: AbortSignal): Promise<void> {
    const unknown = () => ids.filter((id) => !this.known.has(id));
    if (signal.aborted || unknown().length === 0) return;
    if (!(await this.may("read", "id"))) return void (await this.loadAll());

    if (unknown().length > FEW_IDENTITIES) await this.loadListed();

    await mapLimited(unknown().slice(0, MAX_READS_BY_ID), 4, async (id) => signal.aborted || this.readOne(`id/${id}`));
    if (!signal.aborted && unknown().length > 0) await this.loadListed();
  }

  /** Returns the display name of a loaded ID. */
  nameOf(id: string): string | undefined {
    const identity = this.known.get(id);
    return identity && displayName(identity);
  }
}
