// Keeps a result that no later request returns, until the user has taken it or chosen to discard it.
import { useEffect, useState } from "preact/hooks";
import { useDraft } from "../../lib/drafts";
import { useUnsavedWarning, useUncopied } from "../../lib/guard";
import { indentJson, splitObject } from "../../lib/json";
import type { Outcome } from "./execute";
import { isEmpty, plainText } from "./field-values";
import type { Operation } from "./openapi";

/** The members that repeat another member in a different form, each with that member. */
const DUPLICATES: Record<string, string> = {
  barcode: "url",
  encoded_root_token: "encoded_token",
  keys_base64: "keys",
  recovery_keys_base64: "recovery_keys",
  security_token: "session_token",
};

/** Returns the members of a response whose data belongs to a user, with their numbers and order intact. */
export function userData(text: string): (readonly [key: string, value: string])[] {
  const data = splitObject(text).find(([key]) => key === "data")?.[1] ?? "{}";

  return splitObject(data).map(([key, source]) => [
    key,
    source.startsWith('"') ? (JSON.parse(source) as string) : indentJson(source),
  ]);
}

/** Returns the secrets that only this response has, each as the list of its encodings. */
export function secretsOf({ shownOnce }: Operation, { response, text }: Outcome): string[][] {
  if (response.wrap_info) return [[plainText(response.wrap_info.token)]];
  if (response.auth) return shownOnce.length > 0 && response.auth.client_token ? [[response.auth.client_token]] : [];
  if (shownOnce.includes("*")) return isEmpty(response.data) ? [] : userData(text).map(([, value]) => [value]);

  const valuesOf = (name: string) => [response.data?.[name] ?? []].flat().map(plainText).filter(Boolean);

  return shownOnce
    .filter((name) => !(name in DUPLICATES))
    .flatMap((name) => {
      const duplicates = shownOnce.filter((other) => DUPLICATES[other] === name).map(valuesOf);

      return valuesOf(name).map((value, index) => [value, ...duplicates.flatMap((values) => values[index] ?? [])]);
    });
}

/** Asks before the view is left or its form is submitted again. Returns whether a secret has not been taken yet. */
export function useSecretsGuard(secrets: string[][]): boolean {
  const uncopied = useUncopied(secrets);
  useUnsavedWarning(
    uncopied,
    "You have not copied or downloaded every secret of this result, and it cannot be shown again. Discard it?",
  );

  return uncopied;
}

interface ShownOnce {
  outcome?: Outcome;
  uncopied: boolean;
  /** Replaces the result. Returns whether the new one is shown only once, and is therefore kept. */
  keep: (outcome: Outcome) => boolean;
}

/** Holds the latest result of a form if it is shown only once. `key` names the form and its object. */
export function useShownOnce(operation: Operation, key: string): ShownOnce {
  // Only secrets that the user has not taken are worth keeping through a seal.
  const [draft, setDraft] = useDraft<Outcome | undefined>(`result ${key}`, () => undefined);
  const [outcome, setOutcome] = useState(draft);
  const uncopied = useSecretsGuard(outcome ? secretsOf(operation, outcome) : []);
  useEffect(() => void (uncopied || setDraft(undefined)), [uncopied]);

  function keep(latest: Outcome): boolean {
    const kept = secretsOf(operation, latest).length > 0 ? latest : undefined;
    setOutcome(kept);
    setDraft(kept);

    return kept !== undefined;
  }

  return { outcome, uncopied, keep };
}
