// Finds the existing objects that a field can refer to.
import { list, read } from "../../api/http";
import { visibleMounts } from "../../api/mounts";
import type { Option } from "../../components/controls";
import { mapLimited } from "../../lib/async";
import type { FieldSpec } from "./openapi";

/** Suggesting an entity or a group costs a read, because their lists have no IDs. */
const MAX_IDENTITY_SUGGESTIONS = 50;

interface Suggestions {
  options: Option[];
  /** Whether there are more objects than options. */
  partial?: boolean;
}

async function identities(kind: string, signal: AbortSignal): Promise<Suggestions> {
  const { keys } = await list(`identity/${kind}/name/`, { signal });
  const option = async (name: string) =>
    [(await read<{ id: string }>(`identity/${kind}/name/${name}`, { signal })).id, name] as const;
  return {
    options: await mapLimited(keys.slice(0, MAX_IDENTITY_SUGGESTIONS), 4, option),
    partial: keys.length > MAX_IDENTITY_SUGGESTIONS,
  };
}

/** `reference` is relative to the mount at `prefix` unless it starts with a slash. `path` is the form's API path. */
export async function suggest(
  field: FieldSpec,
  reference: string | undefined,
  prefix: string,
  path: string,
  signal: AbortSignal,
): Promise<Suggestions> {
  const { name } = field;
  const names = async (directory: string) => (await list(directory, { signal })).keys;
  if (field["x-tenure-policy-names"])
    return { options: (await names("sys/policies/acl/")).filter((policy) => policy !== "root") };
  if (reference)
    return { options: await names(`${reference.startsWith("/") ? reference.slice(1) : prefix + reference}/`) };
  if (name === "default_role") return { options: await names(`${prefix}role/`) };
  if (name === "mount_accessor")
    return {
      options: (await visibleMounts(signal)).auth.flatMap(({ accessor, path }) =>
        accessor ? [[accessor, path] as const] : [],
      ),
    };
  if (/_(entity|group)_ids?$|^canonical_id$/.test(name))
    return identities((name === "canonical_id" ? path : name).includes("group") ? "group" : "entity", signal);
  return { options: [] };
}
