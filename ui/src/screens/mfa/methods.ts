// Lists MFA methods by name.
import { ApiError, orElse } from "../../api/errors";
import { list } from "../../api/http";
import { isIdentityId } from "../../api/identities";
import { namespaceLabel, pageNamespace } from "../../lib/namespace";

export const METHODS_PATH = "identity/mfa/method/totp/";

export type MethodOption = readonly [id: string, label: string];

/** Returns the ID and label of each method, or null if the token may not list them. */
export async function loadMethods(signal?: AbortSignal): Promise<MethodOption[] | null> {
  const listing = await orElse(
    list<{ name?: string; issuer?: string; namespace_path?: string }>(METHODS_PATH, { signal }),
    null,
    "denied",
  );
  if (!listing) return null;

  const options = listing.keys.map((id): MethodOption => {
    const info = listing.key_info?.[id];
    const label = info?.name || `${info?.issuer ?? "TOTP"} (${id})`;
    const owner = info?.namespace_path ?? pageNamespace;

    return [id, owner === pageNamespace ? label : `${label} (from ${namespaceLabel(owner)})`];
  });

  return options.sort(([, a], [, b]) => a.localeCompare(b));
}

/** Replaces each exact name of a method with its ID, and keeps all other values. */
export async function resolveMethodNames(values: readonly string[]): Promise<string[]> {
  const methods = values.every(isIdentityId) ? null : await loadMethods();

  return values.map((value) => methods?.find(([, label]) => label === value)?.[0] ?? value);
}

/** Throws if a method has this name, because creating another would replace its settings. */
export async function checkNewMethod(name: unknown): Promise<void> {
  if (typeof name !== "string" || name === "") return;

  const methods = await loadMethods();
  if (methods?.some(([, label]) => label === name)) throw new ApiError("invalid", `The method ${name} already exists.`);

  if (
    !methods &&
    !confirm(`Your token cannot check whether the method ${name} exists. If it does, this overwrites it. Continue?`)
  )
    throw new ApiError("invalid", "Nothing was saved.");
}
