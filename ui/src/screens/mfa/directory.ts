// Reads the identities that an enforcement depends on. Whatever cannot be read is reported, never taken as empty.
import { orElse } from "../../api/errors";
import { read, request } from "../../api/http";
import type { Mount } from "../../api/mounts";
import { listInPages } from "../../api/pages";
import { homeNamespace } from "../../api/session";
import { mapLimited } from "../../lib/async";
import { abbreviate, plural } from "../../lib/format";
import { coversMount, type Directory, type Enforcement, type Entity, type Login } from "./coverage";
import { loadLoginMounts } from "./references";

/** Each read is audited. The limit applies to groups, and to the entities that no list describes. */
const MAX_READS = 2000;
const CONCURRENT_READS = 4;
const MACHINE_TYPES = ["approle", "aws", "cert", "kubernetes"];

interface Group {
  name: string;
  alias?: Partial<Login>;
  member_entity_ids: string[] | null;
  member_group_ids: string[] | null;
}

interface PolicyHolder {
  policies?: string[] | null;
  /** An entity's direct and inherited groups. */
  group_ids?: string[] | null;
}

interface Lookup {
  policies?: string[];
  identity_policies?: string[];
  entity_id?: string;
}

const pathsOf = (mounts: Mount[]): string => abbreviate(mounts.map(({ path }) => `auth/${path}`));

export class LoadedDirectory implements Directory {
  readonly entities = new Map<string, Entity>();
  hasAllEntities = false;
  readonly members = new Set<string>();
  readonly users: Login[] = [];
  readonly listedMounts = new Set<string>();
  /** Why more people may be locked out than the directory shows. */
  readonly gaps: string[] = [];
  /** The targets that match nothing. */
  private readonly unmatched: string[] = [];
  private readonly reads = { entity: 0, group: 0 };

  private constructor(
    private readonly enforcement: Enforcement,
    private readonly signal: AbortSignal,
  ) {}

  static async load(enforcement: Enforcement, signal: AbortSignal): Promise<LoadedDirectory> {
    const directory = new LoadedDirectory(enforcement, signal);
    if (enforcement.partial)
      directory.gaps.push(
        "Your token cannot read the enforcement. Stored methods and targets in the fields that you left empty also apply.",
      );

    await directory.readMounts();
    await directory.checkDescendants();
    await directory.readGroups();
    await directory.readEntities();
    await directory.checkListFilters();
    directory.checkEntityTargets();

    return directory;
  }

  describeUnmatched(): string | false {
    return this.unmatched.length > 0 && `Nothing was found for these targets: ${abbreviate(this.unmatched)}.`;
  }

  private async readById<T>(kind: "entity" | "group", id: string): Promise<T | "absent" | "unread"> {
    if (this.reads[kind]++ >= MAX_READS) return "unread";

    const request = read<T>(`identity/${kind}/id/${id}`, { signal: this.signal });
    return orElse(orElse(request, "absent" as const, "not-found"), "unread" as const, "denied");
  }

  private reportUnread(kind: "entity" | "group", subject: string): void {
    const reason =
      this.reads[kind] > MAX_READS
        ? `The console sends at most ${plural(MAX_READS, "such request")}.`
        : `That needs read on identity/${kind}/id/*.`;

    this.gaps.push(`${subject} could not be read. ${reason}`);
  }

  private async readMounts(): Promise<void> {
    const { enforcement, signal } = this;
    const targets = [...enforcement.auth_method_types, ...enforcement.auth_method_accessors];
    if (targets.length === 0) return;

    const { mounts, complete } = await loadLoginMounts(signal);
    const covered = mounts.filter((mount) => coversMount(enforcement, mount));
    const matched = covered.flatMap(({ type, accessor }) => [type, accessor]);

    if (complete) this.unmatched.push(...targets.filter((target) => !matched.includes(target)));
    else this.gaps.push("Your token cannot read sys/auth, so users who have never logged in may be missing.");

    for (const mount of covered) if (mount.type === "userpass") await this.readUsers(mount);

    const unlisted = covered.filter(({ type }) => type !== "userpass");
    if (unlisted.length > 0)
      this.gaps.push(`Users of ${pathsOf(unlisted)} who have never logged in are covered too, but are not listed.`);

    const machines = covered.filter(({ type }) => MACHINE_TYPES.includes(type));
    if (machines.length > 0) this.gaps.push(`Services that log in at ${pathsOf(machines)} also need a code.`);
  }

  /** Of all targets, only auth method types apply in descendant namespaces. */
  private async checkDescendants(): Promise<void> {
    if (this.enforcement.auth_method_types.length === 0) return;

    const listing = request<{ has_namespaces?: boolean }>("GET", "sys/mounts", { signal: this.signal });
    const mounts = await orElse(listing, undefined, "denied");
    const gap = "Auth method types also cover the users of descendant namespaces, who are not listed.";

    if (!mounts) this.gaps.push(`${gap} Your token cannot read sys/mounts to check whether there are any.`);
    else if (mounts.has_namespaces) this.gaps.push(gap);
  }

  private async readUsers({ path, type, accessor = "" }: Mount): Promise<void> {
    const directory = `auth/${path}users`;
    const users = await orElse(listInPages(directory, this.signal), undefined, "denied");
    if (!users) {
      this.gaps.push(`Your token cannot list ${directory}, so users who have never logged in are missing.`);
      return;
    }

    this.listedMounts.add(accessor);
    for (const name of users.keys())
      this.users.push({ name, mount_accessor: accessor, mount_path: `auth/${path}`, mount_type: type });
  }

  /** Reads the target groups and their subgroups, one level at a time. */
  private async readGroups(): Promise<void> {
    const ids = new Set(this.enforcement.identity_group_ids);
    const external: string[] = [];
    let unread = 0;

    for (let done = 0; done < ids.size;) {
      const level = [...ids].slice(done);
      done = ids.size;

      await mapLimited(level, CONCURRENT_READS, async (id) => {
        const group = await this.readById<Group>("group", id);
        if (group === "unread") unread += 1;
        if (group === "absent") this.unmatched.push(id);
        if (typeof group === "string") return;

        for (const member of group.member_entity_ids ?? []) this.members.add(member);
        for (const subgroup of group.member_group_ids ?? []) ids.add(subgroup);
        if (group.alias?.mount_path) external.push(`${group.name} (${group.alias.mount_path})`);
      });
    }

    if (unread > 0) this.reportUnread("group", `The members of ${plural(unread, "group")}`);
    if (external.length > 0)
      this.gaps.push(
        `External groups have the members that past logins reported. Anyone who joins one at their next login is covered too: ${abbreviate(external.sort())}.`,
      );
  }

  private async readEntities(): Promise<void> {
    const listed = await orElse(listInPages<Entity>("identity/entity/id", this.signal), undefined, "denied");
    if (!listed) this.gaps.push("Your token cannot list identity/entity/id, so covered entities may be missing.");

    for (const [id, entity] of listed ?? []) if (entity) this.entities.set(id, entity);

    // A policy can hide entities from the list, and a page can lack its details.
    const wanted = new Set([...this.members, ...this.enforcement.identity_entity_ids, ...(listed?.keys() ?? [])]);
    const missing = [...wanted].filter((id) => !this.entities.has(id));
    let unread = 0;

    await mapLimited(missing, CONCURRENT_READS, async (id) => {
      const entity = await this.readById<Entity>("entity", id);
      if (entity === "unread") unread += 1;
      else if (entity !== "absent") this.entities.set(id, entity);
    });

    this.hasAllEntities = listed !== undefined && unread === 0;
    if (unread > 0) this.reportUnread("entity", plural(unread, "entity", "entities"));
  }

  /** Returns the policies of the token's entity and groups. A lookup omits those that only restrict the token. */
  private async readEntityPolicies(id: string): Promise<string[]> {
    const readHolder = (path: string) =>
      orElse(read<PolicyHolder>(path, { signal: this.signal, namespace: homeNamespace() }), undefined, "denied");

    const entity = await readHolder(`identity/entity/id/${id}`);
    const groups = await mapLimited(entity?.group_ids ?? [], CONCURRENT_READS, (group) =>
      readHolder(`identity/group/id/${group}`),
    );

    const holders = [entity, ...groups];
    if (holders.includes(undefined)) {
      this.hasAllEntities = false;
      this.gaps.push("Your token cannot read your entity or its groups, whose policies may hide users from lists.");
    }

    return holders.flatMap((holder) => holder?.policies ?? []);
  }

  /** A filtered list looks complete, so only the token's policies can reveal it. */
  private async checkListFilters(): Promise<void> {
    const { signal } = this;
    const token = await orElse(read<Lookup>("auth/token/lookup-self", { signal }), undefined, "denied");
    if (!token || token.policies?.includes("root")) return;

    const inherited = token.entity_id ? await this.readEntityPolicies(token.entity_id) : [];
    const names = new Set([...(token.policies ?? []), ...(token.identity_policies ?? []), ...inherited]);

    await mapLimited([...names], CONCURRENT_READS, async (name) => {
      const request = read<{ policy: string }>(`sys/policies/acl/${name}`, { signal, namespace: homeNamespace() });
      const stored = await orElse(request, undefined, "denied", "not-found");
      if (!stored?.policy.includes("list_scan_response_keys_filter_path")) return;

      this.hasAllEntities = false;
      this.gaps.push(`Your policy ${name} hides names from some lists, so users may be missing.`);
    });
  }

  /** Reports the entity targets that are neither an entity nor merged into one. */
  private checkEntityTargets(): void {
    const entities = [...this.entities.values()];
    const merged = new Set(entities.flatMap((entity) => entity.merged_entity_ids ?? []));
    const missing = this.enforcement.identity_entity_ids.filter((id) => !this.entities.has(id) && !merged.has(id));
    if (missing.length === 0) return;

    if (this.hasAllEntities) this.unmatched.push(...missing);
    else
      this.gaps.push(
        `These targets may have been merged into other entities, which are then covered: ${abbreviate(missing)}.`,
      );
  }
}
