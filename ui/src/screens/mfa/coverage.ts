// Decides whom an enforcement covers, by the rules of core/src/identity/enforcement.rs. It sends no request.
import type { Mount } from "../../api/mounts";

export const TARGET_FIELDS = [
  "auth_method_types",
  "auth_method_accessors",
  "identity_group_ids",
  "identity_entity_ids",
] as const;
const FIELDS = ["mfa_method_ids", ...TARGET_FIELDS] as const;

export interface Enforcement extends Record<(typeof FIELDS)[number], string[]> {
  /** Whether it may have stored methods or targets that the token cannot read. */
  partial: boolean;
}

export function toEnforcement(data: Record<string, unknown>, partial = false): Enforcement {
  const lists = FIELDS.map((name) => [name, Array.isArray(data[name]) ? data[name].map(String) : []]);

  return { ...Object.fromEntries(lists), partial } as Enforcement;
}

export interface Login {
  name: string;
  mount_accessor: string;
  /** The path and the type are empty if the auth method was disabled. */
  mount_path: string;
  mount_type: string;
}

export interface Entity {
  name: string;
  aliases?: Login[] | null;
  disabled?: boolean;
  merged_entity_ids?: string[] | null;
  mfa_method_ids: string[];
}

/** The part of the cluster's identities that one enforcement depends on. */
export interface Directory {
  entities: Map<string, Entity>;
  hasAllEntities: boolean;
  /** The IDs of the target groups' direct and indirect members. */
  members: Set<string>;
  /** The users of the covered userpass mounts. */
  users: Login[];
  /** The accessors of the mounts whose users were listed. */
  listedMounts: Set<string>;
}

/** In the order in which they are listed. */
export const STATUSES = [
  "Not enrolled",
  "No entity yet",
  "Unknown",
  "Disabled",
  "User not found",
  "No login",
  "Enrolled",
] as const;

export type Status = (typeof STATUSES)[number];

export interface Person {
  entity?: Entity & { id: string };
  /** Only the logins that need a code. */
  logins: Login[];
  status: Status;
}

/** Returns whether the enforcement stops a login that would otherwise work. */
export const isLockedOut = ({ status }: Person): boolean => status === "Not enrolled" || status === "No entity yet";

export function coversMount(
  enforcement: Enforcement,
  { accessor = "", type }: Pick<Mount, "accessor" | "type">,
): boolean {
  return enforcement.auth_method_accessors.includes(accessor) || enforcement.auth_method_types.includes(type);
}

/** The server stores a userpass alias in lower case, unless the mount matches aliases in any case. */
const userKey = (login: Login): string => `${login.mount_accessor} ${login.name.toLowerCase()}`;

function statusOf(entity: Entity, methods: string[], logins: Login[], hasUser: boolean): Status {
  if (entity.mfa_method_ids.some((id) => methods.includes(id))) return "Enrolled";
  if (entity.disabled) return "Disabled";
  if (logins.length === 0) return "No login";

  return hasUser ? "Not enrolled" : "User not found";
}

export function coveredPeople(enforcement: Enforcement, directory: Directory): Person[] {
  const targets = new Set(enforcement.identity_entity_ids);
  const users = new Map(directory.users.map((user) => [userKey(user), user]));
  const withoutEntity = new Map(users);
  const people: Person[] = [];

  for (const [id, entity] of directory.entities) {
    const isTarget =
      directory.members.has(id) || [id, ...(entity.merged_entity_ids ?? [])].some((each) => targets.has(each));
    const logins = (entity.aliases ?? [])
      .filter(({ mount_type }) => mount_type !== "" && mount_type !== "token")
      .filter(
        (alias) => isTarget || coversMount(enforcement, { accessor: alias.mount_accessor, type: alias.mount_type }),
      );
    if (!isTarget && logins.length === 0) continue;

    for (const login of logins) withoutEntity.delete(userKey(login));

    const hasUser = logins.some(
      (login) => !directory.listedMounts.has(login.mount_accessor) || users.has(userKey(login)),
    );
    const status = statusOf(entity, enforcement.mfa_method_ids, logins, hasUser);
    people.push({ entity: { ...entity, id }, logins, status });
  }

  for (const user of withoutEntity.values())
    people.push({ logins: [user], status: directory.hasAllEntities ? "No entity yet" : "Unknown" });

  return people;
}
