// Lays out the fields of a generated form.
import type { ComponentChildren } from "preact";
import { type Data, hasHiddenValue, withDependents, withEdit } from "./edits";
import { FieldInput } from "./field-input";
import { type Control, toControl, valueAt } from "./field-values";
import type { NameOf } from "./identity-fields";
import type { FieldSpec, Operation } from "./openapi";

/** A form with at most this many fields folds none away. */
const SHORT_FORM_FIELDS = 6;

function arrange(fields: readonly FieldSpec[], first: string | undefined): [shown: FieldSpec[], folded: FieldSpec[]] {
  if (first === undefined && fields.length <= SHORT_FORM_FIELDS)
    return [fields.toSorted((a, b) => Number(b.required) - Number(a.required)), []];
  const named = (first ?? "").split(" ").flatMap((name) => fields.filter((field) => field.name === name));
  const shown = [...new Set([...named, ...fields.filter((field) => field.required)])];
  return shown.length === 0 && first === undefined
    ? [[...fields], []]
    : [shown, fields.filter((field) => !shown.includes(field))];
}

interface Props {
  operation: Operation;
  fields: readonly FieldSpec[];
  /** The names of the fields to show first. */
  first?: string;
  /** The stored object, if the form edits one. */
  base?: Data;
  replaces: boolean;
  edits: Record<string, Control>;
  onInput: (edits: Record<string, Control>) => void;
  prefix: string;
  path: string;
  nameOf: NameOf;
  /** Further controls: those that follow the first fields, and those under "More options". */
  children?: ComponentChildren;
  more?: ComponentChildren;
}

export function FormFields({
  operation,
  fields,
  first,
  base,
  replaces,
  edits,
  onInput,
  children,
  more,
  ...place
}: Props) {
  const isHidden = (field: FieldSpec) => base !== undefined && hasHiddenValue(operation, field, base);
  const input = (field: FieldSpec) => (
    <FieldInput
      {...place}
      key={field.name}
      field={isHidden(field) && !replaces ? { ...field, required: false } : field}
      control={edits[field.name] ?? toControl(field, valueAt(base, field.name))}
      reference={operation.object?.references?.[field.name]}
      note={base && field.writeOnly && !replaces ? "Leave it empty to keep the stored value." : undefined}
      warning={
        isHidden(field) && replaces && !edits[field.name]?.value
          ? "A value is stored. Enter it again, or saving erases it."
          : undefined
      }
      onInput={(changed) =>
        onInput(withDependents(operation, withEdit(operation, edits, field.name, changed), field, base))
      }
    />
  );
  const [shown, rest] = arrange(fields, first);
  // A write-only value that saving would erase must not be out of sight.
  const atRisk = rest.filter((field) => replaces && isHidden(field));
  const folded = rest.filter((field) => !atRisk.includes(field));
  return (
    <>
      {[...shown, ...atRisk].map(input)}
      {children}
      {(folded.length > 0 || more) && (
        <details>
          <summary>More options</summary>
          <div class="stack">
            {folded.map(input)}
            {more}
          </div>
        </details>
      )}
    </>
  );
}
