// The fields of a secret: how they are compared, merged and edited without loss.
import { compactJson, indentJson, jsonProblem } from "../../lib/json";

/** Each key with the JSON source text of its value, which is written back as it was read. */
export type Fields = ReadonlyMap<string, string>;

/** An unfinished string in the editor, such as `"ab`, is not one yet. */
export const isString = (source: string) => source.startsWith('"') && jsonProblem(source) === undefined;

/** Returns a string's content, or the indented JSON of any other value. */
export function displayText(source: string): string {
  return isString(source) ? (JSON.parse(source) as string) : indentJson(source);
}

function sameValue(one: string | undefined, other: string | undefined): boolean {
  if (one === undefined || other === undefined || !isString(one) || !isString(other)) return one === other;
  return displayText(one) === displayText(other);
}

export interface FieldChange {
  key: string;
  change: "added" | "removed" | "changed" | "same";
  before?: string;
  after?: string;
}

export function diffFields(left: Fields = new Map(), right: Fields = new Map()): FieldChange[] {
  return [...new Set([...left.keys(), ...right.keys()])].map((key) => {
    const [before, after] = [left.get(key), right.get(key)];
    const change =
      before === undefined ? "added" : after === undefined ? "removed" : sameValue(before, after) ? "same" : "changed";
    return { key, change, before, after };
  });
}

export const sameFields = (one?: Fields, other?: Fields): boolean =>
  diffFields(one, other).every(({ change }) => change === "same");

/** Applies the changes from `base` to `mine` to `theirs`. `overridden` has the keys that both changed differently. */
export function mergeFields(
  base: Fields | undefined,
  mine: Fields,
  theirs: Fields | undefined,
): { merged: Fields; overridden: string[] } {
  const merged = new Map(theirs);
  const overridden = [];
  for (const { key, change, before, after } of diffFields(base, mine)) {
    if (change === "same") continue;
    if (!sameValue(merged.get(key), before) && !sameValue(merged.get(key), after)) overridden.push(key);
    if (after === undefined) merged.delete(key);
    else merged.set(key, after);
  }
  return { merged, overridden };
}

/** A row of the editor. */
export interface Draft {
  id: number;
  key: string;
  format: "text" | "json";
  /** The content of the textarea, whose line ends are always LF. */
  text: string;
  /** Whether the text's line ends are stored as CRLF. */
  crlf: boolean;
  /** The stored value, until the row's value is edited. */
  source?: string;
  revealed: boolean;
}

let lastId = 0;

export const blankDraft = (): Draft => ({
  id: ++lastId,
  key: "",
  format: "text",
  text: "",
  crlf: false,
  revealed: true,
});

export function toDraft([key, source]: readonly [string, string]): Draft {
  const draft = { ...blankDraft(), key, source, revealed: false };
  const text = displayText(source);
  // A textarea would change a lone CR, or a mixture of line ends. JSON escapes keep them.
  const irregular = text.includes("\r") && /\r(?!\n)|(?<!\r)\n/.test(text);
  if (!isString(source) || irregular) return { ...draft, format: "json", text: indentJson(source) };
  return { ...draft, text: text.replaceAll("\r\n", "\n"), crlf: text.includes("\r\n") };
}

const isBlank = (draft: Draft) => draft.key === "" && draft.text === "" && draft.source === undefined;

/** Returns why a row cannot be saved, if it cannot. */
export function draftProblem(draft: Draft, all: readonly Draft[]): string | undefined {
  if (isBlank(draft)) return undefined;
  if (draft.key === "") return "Enter a key.";
  if (all.some((other) => other !== draft && other.key === draft.key && !isBlank(other)))
    return "Another field has this key.";
  return draft.format === "json" && draft.source === undefined ? jsonProblem(draft.text) : undefined;
}

export function fromDrafts(drafts: readonly Draft[]): Fields {
  const encode = ({ format, text, crlf }: Draft) =>
    format === "json" ? compactJson(text) : JSON.stringify(crlf ? text.replaceAll("\n", "\r\n") : text);
  return new Map(drafts.filter((draft) => !isBlank(draft)).map((draft) => [draft.key, draft.source ?? encode(draft)]));
}
