// Fields for lists and maps of strings. Each ends with a blank row, in which an entry is added.
import type { ComponentChildren } from "preact";
import { useId } from "preact/hooks";
import { Button, type Option, Options, PRIVATE_INPUT } from "./controls";

interface Props<Entry> {
  label: string;
  hint?: ComponentChildren;
  entries: readonly Entry[];
  onInput: (entries: Entry[]) => void;
}

type Input = { currentTarget: { value: string } };

function Rows<Entry>(
  props: Props<Entry> & {
    blank: Entry;
    row: (entry: Entry, index: number, set: (entry: Entry) => void) => ComponentChildren;
  },
) {
  const { label, hint, entries, onInput, blank, row } = props;
  return (
    <fieldset class="field">
      <legend>{label}</legend>
      {[...entries, blank].map((entry, index) => (
        <div key={index} class="input-row">
          {row(entry, index, (changed) => onInput(entries.toSpliced(index, 1, changed)))}
          {index < entries.length && (
            <Button
              variant="quiet"
              icon="close"
              label={`Remove ${label} ${index + 1}`}
              onClick={() => onInput(entries.toSpliced(index, 1))}
            />
          )}
        </div>
      ))}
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
    return <input {...shared} type="text" list={id} />;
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

export type Pair = readonly [key: string, value: string];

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
      <input
        {...PRIVATE_INPUT}
        type="text"
        placeholder="Value"
        aria-label={`${props.label} value ${index + 1}`}
        value={value}
        onInput={(event) => set([key, event.currentTarget.value])}
      />
    </>
  );
  return <Rows {...props} blank={["", ""] as Pair} row={row} />;
}

/** Returns the entries that are not blank. */
export function filledPairs(pairs: readonly Pair[]): Pair[] {
  return pairs.filter(([key, value]) => key !== "" || value !== "");
}
