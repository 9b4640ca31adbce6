// The rows of the secret editor.
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { Button, PRIVATE_INPUT, SpaceWarning } from "../../components/controls";
import { Mask } from "../../components/values";
import { blankDraft, type Draft, draftProblem, type Fields, fromDrafts, toDraft } from "./fields";
import { ImportDialog } from "./import-dialog";

const MAX_TEXTAREA_ROWS = 14;

/** Makes Enter in a one-line input move to the next one, instead of submitting an unfinished secret. */
export function enterMovesOn(event: KeyboardEvent): void {
  if (event.key !== "Enter" || event.isComposing || !(event.target instanceof HTMLInputElement)) return;
  event.preventDefault();
  const controls = [...document.querySelectorAll<HTMLElement>("main input, main textarea")];
  controls[controls.indexOf(event.target) + 1]?.focus();
}

interface RowProps {
  draft: Draft;
  number: number;
  problem?: string;
  onChange: (draft?: Draft) => void;
  /** Called with a file or an assignment that was pasted as the key. */
  onPasteFields: (text: string) => void;
}

function RowNotes({ draft, problem, onChange }: RowProps) {
  const edit = (changes: Partial<Draft>) => onChange({ ...draft, ...changes, source: undefined });
  const showsText = draft.revealed && draft.format === "text";
  return (
    <>
      {problem && <div class="hint danger-text">{problem}</div>}
      <SpaceWarning subject="The key" text={draft.key} onTrim={(key) => onChange({ ...draft, key })} />
      {draft.format === "text" && (
        <SpaceWarning subject="The value" text={draft.text} onTrim={(text) => edit({ text })} />
      )}
      {showsText && draft.crlf && (
        <div class="hint">
          Line ends are saved as CRLF.{" "}
          <button type="button" class="link" onClick={() => edit({ crlf: false })}>
            Use LF
          </button>
        </div>
      )}
    </>
  );
}

function Row(props: RowProps) {
  const { draft, number, problem, onChange, onPasteFields } = props;
  const name = draft.key || `field ${number}`;
  const textarea = useRef<HTMLTextAreaElement>(null);
  useLayoutEffect(() => void (draft.source !== undefined && textarea.current?.focus()), [draft.revealed]);
  const edit = (changes: Partial<Draft>) => onChange({ ...draft, ...changes, source: undefined });
  // A key is not masked, so it must not receive values.
  const pasteKey = (event: ClipboardEvent) => {
    const text = event.clipboardData?.getData("text/plain") ?? "";
    if (!/[=\n]|^\{/.test(text.trim())) return;
    event.preventDefault();
    onPasteFields(text);
  };
  // A textarea turns each CR into LF. A text that already has several lines keeps its own line ends.
  const pasteValue = (event: ClipboardEvent) => {
    const pasted = event.clipboardData?.getData("text/plain") ?? "";
    const { selectionStart, selectionEnd } = event.currentTarget as HTMLTextAreaElement;
    const [before, after] = [draft.text.slice(0, selectionStart), draft.text.slice(selectionEnd)];
    if (draft.format !== "text" || !/[\r\n]/.test(pasted) || (before + after).includes("\n")) return;
    if (!pasted.includes("\r") && !draft.crlf) return;
    event.preventDefault();
    const { format, text, crlf } = toDraft([draft.key, JSON.stringify(before + pasted + after)]);
    edit({ format, text, crlf });
  };
  return (
    <div class="draft" onKeyDown={enterMovesOn}>
      <input
        {...PRIVATE_INPUT}
        type="text"
        class="mono"
        placeholder="Key"
        aria-label={`Key ${number}`}
        value={draft.key}
        onPaste={pasteKey}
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
          onPaste={pasteValue}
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
      <RowNotes {...props} />
    </div>
  );
}

export function DraftRows({ drafts, onChange }: { drafts: readonly Draft[]; onChange: (drafts: Draft[]) => void }) {
  const [importing, setImporting] = useState<string>();
  const add = (added: Fields) => {
    const isKept = (draft: Draft) => (draft.key !== "" || draft.text !== "") && !added.has(draft.key);
    onChange([...drafts.filter(isKept), ...[...added].map(toDraft)]);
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
            onPasteFields={setImporting}
            onChange={(changed) => onChange(drafts.toSpliced(index, 1, ...(changed ? [changed] : [])))}
          />
        ))}
      </div>
      <div class="row">
        <Button icon="plus" onClick={() => onChange([...drafts, blankDraft()])}>
          Add field
        </Button>
        <Button variant="quiet" onClick={() => setImporting("")}>
          Import .env or JSON
        </Button>
      </div>
      {importing !== undefined && (
        <ImportDialog
          initial={importing}
          current={fromDrafts(drafts)}
          onImport={add}
          onClose={() => setImporting(undefined)}
        />
      )}
    </>
  );
}
