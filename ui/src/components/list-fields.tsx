// Fields for lists and maps of strings. Each ends with a blank row, in which an entry is added.
import { type ComponentChildren, Fragment } from "preact";
import { useId } from "preact/hooks";
import type { Pair } from "../lib/pairs";
import { Button, keepPastedLines, type Option, Options, PRIVATE_INPUT, SpaceWarning } from "./controls";

interface Props<Entry> {
  label: string;
  hint?: ComponentChildren;
  entries: readonly Entry[];
  onInput: (entries: Entry[]) => void;
  /** Returns the name to show beside an entry that is an ID. */
  nameOf?: (entry: Entry) => string | undefined;
}

type Input = { currentTarget: { value: string } };

function Rows<Entry>(
  props: Props<Entry> & {
    blank: Entry;
    warnings?: ComponentChildren;
    row: (entry: Entry, index: number, set: (entry: Entry) => void) => ComponentChildren;
  },
) {
  const { label, hint, entries, onInput, blank, row, nameOf } = props;
  return (
    <fieldset class="field">
      <legend>{label}</legend>
      {[...entries, blank].map((entry, index) => (
        <div key={index} class="input-row">
          {row(entry, index, (changed) => onInput(entries.toSpliced(index, 1, changed)))}
          {nameOf?.(entry) && <span class="entry-name">{nameOf(entry)}</span>}
          {index < entries.length && (
            <Button
              variant="quiet"
              icon="close"
              label={[`Remove ${label} ${index + 1}`, nameOf?.(entry)].filter(Boolean).join(": ")}
              onClick={() => onInput(entries.toSpliced(index, 1))}
            />
          )}
        </div>
      ))}
      {props.warnings}
      <div class="hint">{hint}</div>
    </fieldset>
  );
}

export function ListField({
  multiline,
  suggestions,
  ...props
}: Props<string> & { multiline?: boolean; suggestions?: readonly Option[] }) {
  const id = useId();
  const row = (value: string, index: number, set: (value: string) => void) => {
    const placeholder = index > 0 ? "Add another" : undefined;
    const shared = {
      ...PRIVATE_INPUT,
      value,
      placeholder,
      "aria-label": `${props.label} ${index + 1}`,
      onInput: (event: Input) => set(event.currentTarget.value),
    };
    if (multiline || value.includes("\n")) return <textarea {...shared} rows={index > 0 && value === "" ? 1 : 4} />;
    // Each pasted line becomes an entry.
    const paste = keepPastedLines((text) =>
      props.onInput(props.entries.toSpliced(index, 1, ...text.trim().split(/\s*\n\s*/))),
    );
    return <input {...shared} type="text" list={id} onPaste={paste} />;
  };
  return (
    <>
      <Rows {...props} blank="" row={row} />
      <datalist id={id}>
        <Options options={suggestions ?? []} />
      </datalist>
    </>
  );
}

export function PairsField(props: Props<Pair>) {
  const row = ([key, value]: Pair, index: number, set: (pair: Pair) => void) => (
    <>
      <input
        {...PRIVATE_INPUT}
        type="text"
        placeholder="Key"
        aria-label={`${props.label} key ${index + 1}`}
        value={key}
        onInput={(event) => set([event.currentTarget.value, value])}
      />
      <textarea
        {...PRIVATE_INPUT}
        class="plain"
        rows={Math.min(6, value.split("\n").length)}
        placeholder="Value"
        aria-label={`${props.label} value ${index + 1}`}
        value={value}
        onInput={(event) => set([key, event.currentTarget.value])}
      />
    </>
  );
  const warnings = props.entries.map(([key, value], index) => {
    const set = (pair: Pair) => props.onInput(props.entries.with(index, pair));
    return (
      <Fragment key={index}>
        <SpaceWarning subject={`Key ${index + 1}`} text={key} onTrim={(trimmed) => set([trimmed, value])} />
        <SpaceWarning subject={`Value ${index + 1}`} text={value} onTrim={(trimmed) => set([key, trimmed])} />
      </Fragment>
    );
  });
  return <Rows {...props} blank={["", ""] as Pair} row={row} warnings={warnings} />;
}
