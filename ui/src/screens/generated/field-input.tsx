// The control for one declared field. Its type comes from the declaration, never from its name.
import { useState } from "preact/hooks";
import { Checkbox, type Option, SelectField, TextField } from "../../components/controls";
import { Help } from "../../components/help";
import { ListField, PairsField } from "../../components/list-fields";
import { useLoad } from "../../lib/hooks";
import { ambiguousEntry, type Control, isMasked, label, listEntries, plainText, splitAtCommas } from "./field-values";
import type { NameOf } from "./identity-fields";
import type { FieldSpec } from "./openapi";
import { suggest } from "./suggestions";

interface Props {
  field: FieldSpec;
  control: Control;
  onInput: (control: Control) => void;
  /** Follows the field's description. */
  note?: string;
  warning?: string;
  /** The directory of the objects that the field names. */
  reference?: string;
  prefix: string;
  path: string;
  nameOf: NameOf;
}

function Input({ field, control, onInput, note = "", nameOf, suggestions }: Props & { suggestions?: Option[] }) {
  const common = { label: label(field.name), hint: <Help text={`${field.description ?? ""} ${note}`.trim()} /> };
  const { required } = field;
  const secret = isMasked(field);
  const multiline = field["x-tenure-multiline"];
  switch (control.kind) {
    case "boolean":
      return <Checkbox {...common} checked={control.value} onChange={(value) => onInput({ ...control, value })} />;
    case "list":
      return (
        <ListField
          {...common}
          multiline={multiline}
          nameOf={nameOf}
          suggestions={field.items?.enum ?? suggestions}
          entries={control.value}
          onInput={(value) => onInput({ ...control, value })}
        />
      );
    case "pairs":
      return <PairsField {...common} entries={control.value} onInput={(value) => onInput({ ...control, value })} />;
    case "json":
      return (
        <TextField
          {...common}
          rows={4}
          secret={secret}
          placeholder={field.type === "array" ? "A JSON list" : "A JSON object"}
          value={control.value}
          onInput={(value) => onInput({ ...control, value })}
        />
      );
    case "base64":
      return (
        <div>
          <TextField
            {...common}
            hint={control.encoded ? common.hint : "The console encodes this text as base64."}
            rows={3}
            secret={secret}
            required={required}
            value={control.value}
            onInput={(value) => onInput({ ...control, value })}
          />
          <Checkbox
            label={`${common.label} is already base64`}
            checked={control.encoded}
            onChange={(encoded) => onInput({ ...control, encoded })}
          />
        </div>
      );
    case "text": {
      const text = {
        ...common,
        required,
        value: control.value,
        onInput: (value: string) => onInput({ ...control, value }),
      };
      const fallback = plainText(field.default);
      if (field.enum) {
        const choices = [...new Set([...field.enum, control.value])].filter(Boolean);
        return (
          <SelectField
            {...text}
            options={[["", required ? "Choose" : fallback ? `Default (${fallback})` : "Default"], ...choices]}
          />
        );
      }
      const placeholder = fallback || (field.format === "duration" ? "Such as 90s, 30m or 24h" : undefined);
      return (
        <TextField
          {...text}
          secret={secret}
          rows={multiline ? 5 : undefined}
          checkSpaces
          placeholder={placeholder}
          suggestions={suggestions}
        />
      );
    }
  }
}

/** Asks whether a list entry with a comma is one value or several. */
function CommaQuestion({ field, control, onInput }: Props) {
  const entry = control.kind === "list" ? ambiguousEntry(field, control) : undefined;
  if (control.kind !== "list" || entry === undefined) return null;
  const split = () =>
    onInput({ ...control, value: control.value.flatMap((each) => (each === entry ? splitAtCommas(each) : each)) });
  return (
    <div class="hint warning-text">
      An entry contains a comma.{" "}
      <button type="button" class="link" onClick={split}>
        Split it at commas
      </button>{" "}
      or{" "}
      <button type="button" class="link" onClick={() => onInput({ ...control, whole: [...control.whole, entry] })}>
        keep it as one entry
      </button>
      .
    </div>
  );
}

export function FieldInput(props: Props) {
  const { field, control, reference, prefix, path, warning } = props;
  const [focused, setFocused] = useState(false);
  const known = useLoad(
    async (signal) => (focused ? suggest(field, reference, prefix, path, signal) : undefined),
    [focused],
  ).data;
  const exists = (name: string) => name.includes("*") || name === "root" || known?.options.includes(name.toLowerCase());
  const unknown =
    known && field["x-tenure-policy-names"] && control.kind === "list"
      ? listEntries(field, control).filter((name) => !exists(name))
      : [];
  const referent = control.kind === "text" && props.nameOf(control.value);
  const note = [props.note, known?.partial && `Only the first ${known.options.length} are suggested.`]
    .filter(Boolean)
    .join(" ");
  return (
    <div class="field" onFocusIn={() => setFocused(true)}>
      <Input {...props} note={note} suggestions={known?.options.length ? known.options : undefined} />
      {referent && <div>{referent}</div>}
      {warning && <div class="hint warning-text">{warning}</div>}
      {unknown.length > 0 && (
        <div class="hint warning-text">No policy is named {unknown.map((name) => `"${name}"`).join(" or ")}.</div>
      )}
      <CommaQuestion {...props} />
    </div>
  );
}
