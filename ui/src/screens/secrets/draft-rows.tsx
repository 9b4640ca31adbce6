// The rows of the secret editor, and its JSON import.
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { Button, Form, PRIVATE_INPUT, TextField } from "../../components/controls";
import { Dialog } from "../../components/dialog";
import { Mask } from "../../components/values";
import { jsonProblem, splitObject } from "../../lib/json";
import { blankDraft, type Draft, draftProblem, toDraft } from "./fields";

const MAX_TEXTAREA_ROWS = 14;

function Row({
  draft,
  number,
  problem,
  onChange,
}: {
  draft: Draft;
  number: number;
  problem?: string;
  onChange: (draft?: Draft) => void;
}) {
  const name = draft.key || `field ${number}`;
  const textarea = useRef<HTMLTextAreaElement>(null);
  useLayoutEffect(() => void (draft.source !== undefined && textarea.current?.focus()), [draft.revealed]);
  const edit = (changes: Partial<Draft>) => onChange({ ...draft, ...changes, source: undefined });
  return (
    <div class="draft">
      <input
        {...PRIVATE_INPUT}
        type="text"
        class="mono"
        placeholder="Key"
        aria-label={`Key ${number}`}
        value={draft.key}
        onInput={(event) => onChange({ ...draft, key: event.currentTarget.value })}
      />
      {draft.revealed ? (
        <textarea
          {...PRIVATE_INPUT}
          ref={textarea}
          placeholder="Value"
          aria-label={`Value of ${name}`}
          aria-invalid={Boolean(problem)}
          rows={Math.min(MAX_TEXTAREA_ROWS, draft.text.split("\n").length)}
          value={draft.text}
          onInput={(event) => edit({ text: event.currentTarget.value })}
        />
      ) : (
        <div class="concealed" onClick={() => onChange({ ...draft, revealed: true })}>
          <Mask />
        </div>
      )}
      <div class="input-row">
        <select
          aria-label={`Format of ${name}`}
          value={draft.format}
          onChange={(event) => edit({ format: event.currentTarget.value as Draft["format"] })}
        >
          <option value="text">Text</option>
          <option value="json">JSON</option>
        </select>
        <Button
          variant="quiet"
          icon={draft.revealed ? "eyeOff" : "edit"}
          label={`${draft.revealed ? "Hide" : "Reveal and edit"} ${name}`}
          onClick={() => onChange({ ...draft, revealed: !draft.revealed })}
        />
        <Button variant="quiet" icon="trash" label={`Remove ${name}`} onClick={() => onChange()} />
      </div>
      <div class={problem ? "hint danger-text" : "hint"}>
        {problem ??
          (draft.revealed && draft.crlf && draft.format === "text" ? "Line ends are saved as CRLF." : undefined)}
      </div>
    </div>
  );
}

function ImportDialog({ onImport, onClose }: { onImport: (drafts: Draft[]) => void; onClose: () => void }) {
  const [text, setText] = useState("");
  const [error, setError] = useState<string>();
  const submit = () => {
    const problem = jsonProblem(text) ?? (text.trimStart().startsWith("{") ? undefined : "Enter a JSON object.");
    if (problem) return setError(problem);
    onImport([...new Map(splitObject(text))].map(toDraft));
    onClose();
  };
  return (
    <Dialog title="Paste JSON" onClose={onClose}>
      <Form onSubmit={submit}>
        <TextField
          label="JSON object"
          hint="Its fields are added, and replace those with the same key."
          error={error}
          rows={10}
          value={text}
          onInput={setText}
          autofocus
        />
        <div class="row end">
          <Button submit variant="primary">
            Add fields
          </Button>
        </div>
      </Form>
    </Dialog>
  );
}

export function DraftRows({ drafts, onChange }: { drafts: readonly Draft[]; onChange: (drafts: Draft[]) => void }) {
  const [importing, setImporting] = useState(false);
  const add = (added: Draft[]) => {
    const isKept = (draft: Draft) =>
      (draft.key !== "" || draft.text !== "") && !added.some(({ key }) => key === draft.key);
    onChange([...drafts.filter(isKept), ...added]);
  };
  return (
    <>
      <div class="drafts">
        {drafts.map((draft, index) => (
          <Row
            key={draft.id}
            draft={draft}
            number={index + 1}
            problem={draftProblem(draft, drafts)}
            onChange={(changed) => onChange(drafts.toSpliced(index, 1, ...(changed ? [changed] : [])))}
          />
        ))}
      </div>
      <div class="row">
        <Button icon="plus" onClick={() => onChange([...drafts, blankDraft()])}>
          Add field
        </Button>
        <Button variant="quiet" onClick={() => setImporting(true)}>
          Paste JSON
        </Button>
      </div>
      {importing && <ImportDialog onImport={add} onClose={() => setImporting(false)} />}
    </>
  );
}
