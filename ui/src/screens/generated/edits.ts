// Turns a form's edits into a request: what changed, how that merges with a fresh read, and what was stored.
import { toApiError } from "../../api/errors";
import type { LiftedRestriction } from "../../components/lifted-notice";
import { isObject } from "../../lib/json";
import { merge, sameJson } from "../../lib/merge";
import {
  type Control,
  type Entry,
  fromControl,
  isEmpty,
  plainText,
  toControl,
  toSeconds,
  valueAt,
} from "./field-values";
import type { FieldSpec, Operation } from "./openapi";
import { liftedRestrictions } from "./restrictions";
import { isEditable, REPLACED_FIELDS } from "./rotation";

export type Data = Record<string, unknown>;

export interface Change {
  field: FieldSpec;
  before: unknown;
  after: unknown;
}

/** Moves the values of a read to where a write has them, as the server declares it. */
export function toWriteShape(response: Data, writer?: Operation): Data {
  const { nested, renamed = {} } = writer?.object ?? {};
  const isMoved = (name: string) => name === nested || Object.hasOwn(renamed, name);
  const data = Object.fromEntries(Object.entries(response).filter(([name]) => !isMoved(name)));

  if (nested && isObject(response[nested])) Object.assign(data, response[nested]);

  for (const [readName, writeName] of Object.entries(renamed))
    if (response[readName] !== undefined) data[writeName] = response[readName];

  return data;
}

/** Returns a stored value as an untouched control would send it. */
function storedValue(field: FieldSpec, data: Data | undefined): unknown {
  return fromControl(field, toControl(field, valueAt(data, field.name)));
}

/** The server ignores an empty string for some fields, so an emptied one is reset explicitly. */
function resetValue(field: FieldSpec): unknown {
  return field.default ?? (field.format === "duration" || field.type === "integer" ? 0 : "");
}

const writesStaticRole = ({ shape }: Operation) => shape === "static-roles/{}";

/** Returns whether a write cannot change this field of the stored object. */
export function isFixed(operation: Operation, field: string, stored: Data): boolean {
  if (operation.object?.fixed?.includes(field)) return true;

  return writesStaticRole(operation) && !isEditable(field, stored);
}

/** Empties the stored values that are valid only with the stored value of `field`. Restoring it brings them back. */
export function withDependents(
  { object, fields }: Operation,
  edits: Record<string, Control>,
  field: FieldSpec,
  base: Data | undefined,
): Record<string, Control> {
  const isRestored = sameJson(edits[field.name], toControl(field, valueAt(base, field.name)));
  const dependents = fields.filter(({ name }) => object?.dependsOn?.[name] === field.name && !edits[name]?.value);
  const emptied = isRestored ? [] : dependents.map((each) => [each.name, toControl(each, undefined)] as const);
  const isKept = ([name]: [string, Control]) => !dependents.some((each) => each.name === name);

  return Object.fromEntries([...Object.entries(edits).filter(isKept), ...emptied]);
}

/** Adds an edit, and empties the fields that its value replaces. Deleting the value brings them back. */
export function withEdit(
  operation: Operation,
  edits: Record<string, Control>,
  field: string,
  control: Control,
): Record<string, Control> {
  const replaced = (writesStaticRole(operation) && REPLACED_FIELDS[field]) || [];

  if (control.value === "") {
    const wasTyped = Boolean(edits[field]?.value);
    const kept = Object.entries(edits).filter(
      ([name, edit]) => !(wasTyped && replaced.includes(name) && edit.value === ""),
    );
    return { ...Object.fromEntries(kept), [field]: control };
  }

  const emptied = operation.fields
    .filter(({ name }) => replaced.includes(name))
    .map((each) => [each.name, toControl(each, undefined)] as const);

  return { ...edits, ...Object.fromEntries(emptied), [field]: control };
}

/** Returns how `edits` differ from `base`, and why those that are invalid cannot be sent. */
export function findChanges(
  fields: readonly FieldSpec[],
  edits: Record<string, Control>,
  base: Data | undefined,
): { changes: Change[]; problems: string[] } {
  const changes = [];
  const problems = [];
  for (const field of fields) {
    const edit = edits[field.name];
    if (!edit) continue;
    try {
      const [before, after] = [storedValue(field, base), fromControl(field, edit)];
      // The default of a new object's flag can depend on other fields, so a choice is always sent.
      const isChoice = edit.kind === "boolean" && !base;
      if (isChoice || !sameJson(before, after))
        changes.push({ field, before: base && before, after: after === "" ? resetValue(field) : after });
    } catch (error) {
      problems.push(toApiError(error).message);
    }
  }
  return { changes, problems };
}

/** Returns whether the stored object has a value for a field that reads leave out. */
export function hasHiddenValue({ object }: Operation, field: FieldSpec, data: Data): boolean {
  if (!field.writeOnly || valueAt(data, field.name) !== undefined) return false;
  const indicator = object?.secrets ? object.secrets[field.name] : "";
  return indicator === "" || (indicator !== undefined && Boolean(data[indicator]));
}

export interface Plan {
  entries: Entry[];
  /** The fields that someone else changed too. `before` is their value, and `after` would replace it. */
  conflicts: Change[];
  /** The write-only fields whose stored values the request would erase. */
  erased: FieldSpec[];
}

/** Merges `changes` into `latest`. If the write `replaces` the object, the plan sends its other values too. */
export function planWrite(
  operation: Operation,
  changes: readonly Change[],
  latest: Data | undefined,
  replaces: boolean,
): Plan {
  const plan: Plan = { entries: [], conflicts: [], erased: [] };
  for (const field of operation.fields) {
    const change = changes.find((each) => each.field.name === field.name);
    const stored = valueAt(latest, field.name);
    if (change && latest) {
      const theirs = storedValue(field, latest);
      const { value, conflict } = merge(
        change.before ?? storedValue(field, undefined),
        change.after,
        theirs,
        field["x-tenure-commas"] === undefined,
      );
      plan.entries.push([field, value]);
      if (conflict) plan.conflicts.push({ field, before: theirs, after: value });
    } else if (change) {
      plan.entries.push([field, change.after]);
    } else if (stored !== undefined && (replaces || field.required)) {
      plan.entries.push([field, stored]);
    } else if (replaces && latest && hasHiddenValue(operation, field, latest)) {
      plan.erased.push(field);
    }
  }
  return plan;
}

/** Returns the restrictions that `changes` lift once they are merged into `latest`, which is undefined if unreadable. */
export function liftedByWrite(operation: Operation, changes: readonly Change[], latest?: Data): LiftedRestriction[] {
  const stored = operation.fields.map((field) => [field.name, latest && storedValue(field, latest)] as const);
  const changed = planWrite(operation, changes, latest, false)
    .entries.filter(([{ name }]) => changes.some(({ field }) => field.name === name))
    .map(([{ name }, value]) => [name, value] as const);

  return liftedRestrictions(operation.fields, Object.fromEntries(stored), Object.fromEntries(changed));
}

/** Returns the restriction that is lifted by deleting the path at which `writer` sets a single field. */
export function liftedByReset(writer?: Operation): LiftedRestriction[] {
  const [field, ...others] = writer?.fields ?? [];

  return field && others.length === 0 ? liftedRestrictions([field], {}, { [field.name]: resetValue(field) }) : [];
}

/** Returns a form of the value in which the spellings that the server treats alike are equal. */
function canonical(field: FieldSpec, value: unknown): unknown {
  if (isEmpty(value) || isObject(value)) return isEmpty(value) ? "" : value;
  if (Array.isArray(value)) return [...new Set(value.map((entry) => canonical(field, entry)))].sort();
  const text = plainText(value).trim().toLowerCase();
  return field.format === "duration" ? (toSeconds(text) ?? text) : text;
}

/** Returns the edited fields that a successful write left as they were. */
export function unchangedFields(
  operation: Operation,
  changes: readonly Change[],
  before: Data,
  after: Data,
): FieldSpec[] {
  return changes.flatMap(({ field, before: base, after: sent }) => {
    if (valueAt(after, field.name) === undefined || operation.object?.inputs?.includes(field.name)) return [];
    const stored = storedValue(field, after);
    const theirs = storedValue(field, before);
    // Someone else may have made the same change first.
    const wanted = merge(base, sent, theirs).value;
    return sameJson(stored, theirs) && !sameJson(canonical(field, stored), canonical(field, wanted)) ? [field] : [];
  });
}
