// Imports fields from JSON or a .env file, after a preview.
import { useState } from "preact/hooks";
import { toApiError } from "../../api/errors";
import { Button, Field, Form, SpaceWarning, TextField } from "../../components/controls";
import { CloseButton, Dialog } from "../../components/dialog";
import { Notice } from "../../components/states";
import { plural } from "../../lib/format";
import { jsonProblem, splitObject } from "../../lib/json";
import { Diff } from "./diff";
import { decodeFile, type DotenvImport, duplicateKeys, parseDotenv } from "./dotenv";
import { displayText, type Fields } from "./fields";

/** Far above what the server stores in one secret. */
const MAX_FILE_BYTES = 4 << 20;

/** Returns each key with the JSON source of its value, or why the text cannot be imported. */
function parse(file: string): Partial<DotenvImport> & { error?: string } {
  const text = file.replace(/^\uFEFF/, "");
  if (/^\s*\{/.test(text)) {
    const error = jsonProblem(text);
    const values = error ? [] : splitObject(text);
    return { values, duplicates: duplicateKeys(values), error };
  }

  try {
    const parsed = parseDotenv(file);
    return { ...parsed, values: parsed.values.map(([key, value]) => [key, JSON.stringify(value)]) };
  } catch (error) {
    return { error: toApiError(error).message };
  }
}

async function readText(file: File): Promise<string> {
  if (file.size > MAX_FILE_BYTES) throw new Error("too large");

  return decodeFile(new Uint8Array(await file.arrayBuffer()));
}

interface Props {
  initial: string;
  /** The editor's fields. */
  current: Fields;
  onImport: (fields: Fields) => void;
  onClose: () => void;
}

export function ImportDialog({ initial, current, onImport, onClose }: Props) {
  const [text, setText] = useState(initial);
  const [fileError, setFileError] = useState<string>();
  const { values, duplicates = [], references = [], error } = parse(text);
  const fields = new Map(values);

  const open = (file?: File) => {
    setFileError(undefined);
    if (file)
      readText(file).then(setText, () => setFileError("The file is too large, or is not text in UTF-8 or UTF-16."));
  };
  const submit = () => {
    onImport(fields);
    onClose();
  };
  return (
    <Dialog wide title="Import fields" unsaved={text !== ""} onClose={onClose}>
      <Form onSubmit={submit}>
        <TextField
          label=".env or JSON"
          hint="Its fields are added, and replace those with the same key. Variables such as $HOME are not expanded."
          error={error}
          rows={5}
          secret
          value={text}
          onInput={setText}
          autofocus
        />
        <Field label="Or open a file" error={fileError}>
          {(attributes) => (
            <input {...attributes} type="file" onChange={(event) => open(event.currentTarget.files?.[0])} />
          )}
        </Field>
        {fields.size > 0 && (
          <Diff before={current} after={new Map([...current, ...fields])} labels={["In the editor", "Imported"]} />
        )}
        {duplicates.length > 0 && (
          <Notice tone="warning">Set more than once, so the last value applies: {duplicates.join(", ")}</Notice>
        )}
        {references.length > 0 && (
          <Notice tone="warning">
            These values refer to a variable or a command, such as {"${NAME}"}. They are imported as written, without
            expansion: {references.join(", ")}
          </Notice>
        )}
        {[...fields].flatMap(([key, source]) => [
          <SpaceWarning key={`key ${key}`} subject={`The key "${key}"`} text={key} />,
          <SpaceWarning key={`value ${key}`} subject={`The value of ${key}`} text={displayText(source)} />,
        ])}
        <div class="row end">
          <CloseButton>Cancel</CloseButton>
          <Button submit variant="primary" disabled={fields.size === 0}>
            {fields.size > 0 ? `Import ${plural(fields.size, "field")}` : "Import"}
          </Button>
        </div>
      </Form>
    </Dialog>
  );
}
