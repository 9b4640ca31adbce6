// Names the entities, groups, MFA methods and auth methods whose IDs are in a form.
import { type IdentityKind, isIdentityId, kindOfField, kindOfPath } from "../../api/identities";
import { useIdentityNames, useLoadedNames } from "../../components/identities";
import type { LiftedRestriction } from "../../components/lifted-notice";
import { useReferenceNames } from "../mfa/references";

/** Returns the name of the object with this ID, if it is known. */
export type NameOf = (id: string) => string | undefined;

/** Loads the names for the `values` of the form at `path`. A field can occur more than once. */
export function useNamesInForm(path: string, values: readonly (readonly [field: string, value: unknown])[]): NameOf {
  const { entity, group } = useIdentityNames();
  const idsOf = (kind: IdentityKind): string[] => {
    const referring = values.filter(([name]) => kindOfField(name, kindOfPath(path)) === kind);
    return [...new Set(referring.flatMap(([, value]) => value).filter(isIdentityId))];
  };

  useLoadedNames(entity, idsOf("entity"));
  useLoadedNames(group, idsOf("group"));
  const references = useReferenceNames(path.startsWith("identity/mfa/") ? values.map(([field]) => field) : []);

  return (id) => entity.nameOf(id) ?? group.nameOf(id) ?? references.get(id);
}

/** Replaces the IDs in each consequence with their names. */
export function withNames(lifted: readonly LiftedRestriction[], nameOf: NameOf): LiftedRestriction[] {
  return lifted.map((each) => ({
    ...each,
    consequence: each.consequence.replace(/[\w-]+/g, (word) => nameOf(word) ?? word),
  }));
}
