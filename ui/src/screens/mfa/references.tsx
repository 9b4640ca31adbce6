// Names the MFA methods and auth methods that an enforcement or an entity refers to.
import { orElse } from "../../api/errors";
import { read } from "../../api/http";
import { type Mount, type MountTable, sortedMounts, visibleMounts } from "../../api/mounts";
import type { Column } from "../../components/table";
import { plural } from "../../lib/format";
import { useLoad } from "../../lib/hooks";
import { href } from "../../lib/router";
import { toEnforcement } from "./coverage";
import { loadMethods } from "./methods";

export const REFERENCE_FIELDS = ["mfa_method_ids", "auth_method_accessors"];

/** Returns the auth methods that an enforcement can target, and whether the token can see all of them. */
export async function loadLoginMounts(signal: AbortSignal): Promise<{ mounts: Mount[]; complete: boolean }> {
  const table = await orElse(read<MountTable>("sys/auth", { signal }), undefined, "denied");
  const mounts = table ? sortedMounts(table) : (await orElse(visibleMounts(signal), { auth: [] }, "denied")).auth;

  return { mounts: mounts.filter(({ type }) => type !== "token"), complete: table !== undefined };
}

/** Returns each value that one of `REFERENCE_FIELDS` can have, with its name. */
export async function loadReferences(field: string, signal: AbortSignal): Promise<(readonly [string, string])[]> {
  if (field === "mfa_method_ids") return (await loadMethods(signal)) ?? [];

  return (await loadLoginMounts(signal)).mounts.map(({ accessor = "", path }) => [accessor, `auth/${path}`]);
}

/** Returns names by ID or accessor. It sends no request unless `fields` has one of `REFERENCE_FIELDS`. */
export function useReferenceNames(fields: readonly string[]): Map<string, string> {
  const wanted = REFERENCE_FIELDS.filter((field) => fields.includes(field));
  const state = useLoad((signal) => Promise.all(wanted.map((field) => loadReferences(field, signal))), [wanted.join()]);

  return new Map(state.data?.flat());
}

export function ReferenceList({ field, ids }: { field: string; ids: string[] }) {
  const names = useReferenceNames([field]);

  return (
    <div class="row">
      {ids.map((id) => {
        const name = names.get(id);
        if (!name) return <code key={id}>{id}</code>;

        const link =
          field === "mfa_method_ids"
            ? href("mfa", "", { tab: "methods", item: id })
            : href("auth", name.slice("auth/".length));
        return (
          <a key={id} href={link} title={id}>
            {name}
          </a>
        );
      })}
    </div>
  );
}

type Rows = Record<string, Record<string, unknown> | undefined>;

function describe(row: Rows[string], names: Map<string, string>): { methods: string; targets: string } {
  const enforcement = toEnforcement(row ?? {});
  const groups = enforcement.identity_group_ids.length;
  const entities = enforcement.identity_entity_ids.length;
  const targets = [
    ...enforcement.auth_method_types.map((type) => `all ${type} logins`),
    ...enforcement.auth_method_accessors.map((accessor) => names.get(accessor) ?? accessor),
    groups > 0 && plural(groups, "group"),
    entities > 0 && plural(entities, "entity", "entities"),
  ];

  return {
    methods: enforcement.mfa_method_ids.map((id) => names.get(id) ?? id).join(" or "),
    targets: targets.filter(Boolean).join(", "),
  };
}

/** Returns the columns of a list of enforcements, or none without `rows`. */
export function useEnforcementColumns(rows?: Rows): Column<string>[] {
  const names = useReferenceNames(rows ? REFERENCE_FIELDS : []);
  if (!rows) return [];

  return [
    { title: "Methods", optional: true, cell: (name) => describe(rows[name], names).methods },
    { title: "Applies to", width: "45%", cell: (name) => describe(rows[name], names).targets },
  ];
}
