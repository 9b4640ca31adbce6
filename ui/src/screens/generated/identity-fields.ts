// Names the entities and groups whose IDs are in a form.
import { type IdentityKind, isIdentityId, kindOfField, kindOfPath } from "../../api/identities";
import { useIdentityNames, useLoadedNames } from "../../components/identities";

/** Returns the name of the entity or group with this ID, if it is known. */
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

  return (id) => entity.nameOf(id) ?? group.nameOf(id);
}
