// Finds the existing objects that a field can refer to.
import { list } from "../../api/http";
import { displayName, type IdentityKind, IdentityNames, kindOfField, kindOfPath } from "../../api/identities";
import { visibleMounts } from "../../api/mounts";
import type { Option } from "../../components/controls";
import { loadLoginMounts, loadReferences, REFERENCE_FIELDS } from "../mfa/references";
import type { FieldSpec } from "./openapi";

const MAX_IDENTITY_SUGGESTIONS = 10_000;

interface Suggestions {
  options: Option[];
  /** Whether there are more objects than options. */
  partial?: boolean;
}

async function identities(kind: IdentityKind): Promise<Suggestions> {
  const names = new IdentityNames(kind);
  const complete = await names.loadAll();
  const options = Array.from(names.known, ([id, identity]) => [id, displayName(identity)] as const);

  return {
    options: options.slice(0, MAX_IDENTITY_SUGGESTIONS),
    partial: options.length > (complete ? MAX_IDENTITY_SUGGESTIONS : 0),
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
  if (REFERENCE_FIELDS.includes(name)) return { options: await loadReferences(name, signal) };
  if (name === "auth_method_types")
    return { options: [...new Set((await loadLoginMounts(signal)).mounts.map(({ type }) => type))] };
  if (name === "mount_accessor")
    return {
      options: (await visibleMounts(signal)).auth.flatMap(({ accessor, path }) =>
        accessor ? [[accessor, path] as const] : [],
      ),
    };

  const kind = kindOfField(name, kindOfPath(path));
  return kind ? identities(kind) : { options: [] };
}
