// Exports a secret as a .env file or as JSON, after a preview.
import { useState } from "preact/hooks";
import { Button, Segments } from "../../components/controls";
import { Dialog } from "../../components/dialog";
import { Notice } from "../../components/states";
import { CopyButton, download } from "../../components/values";
import { indentJson, joinObject } from "../../lib/json";
import { type DotenvExport, formatDotenv } from "./dotenv";
import type { Fields } from "./fields";

const FORMATS = [
  ["env", ".env"],
  ["json", "JSON"],
] as const;

export function ExportDialog({ name, fields, onClose }: { name: string; fields: Fields; onClose: () => void }) {
  const [format, setFormat] = useState<"env" | "json">("env");
  const [revealed, setRevealed] = useState(false);

  const render = (shown: Fields): DotenvExport =>
    format === "env"
      ? formatDotenv(shown)
      : { text: `${indentJson(joinObject(shown))}\n`, converted: [], errors: [], warnings: [] };
  const { text, converted, errors, warnings } = render(fields);
  const preview = revealed ? text : render(new Map([...fields.keys()].map((key) => [key, '"••••••••"']))).text;

  return (
    <Dialog wide title={`Export ${name}`} onClose={onClose}>
      <div class="row spread">
        <Segments label="Format" value={format} options={FORMATS} onInput={setFormat} />
        <Button variant="quiet" icon={revealed ? "eyeOff" : "eye"} onClick={() => setRevealed(!revealed)}>
          {revealed ? "Hide values" : "Reveal values"}
        </Button>
      </div>
      {errors.length === 0 && (
        <pre class="export-preview" role="region" aria-label="Preview" tabIndex={0} translate={false}>
          {preview}
        </pre>
      )}
      {errors.map(({ kind, message, keys }) => (
        <Notice key={kind} tone="danger">
          {message}: {keys.map((key) => `"${key}"`).join(", ")}. Change these keys, or export JSON.
        </Notice>
      ))}
      {warnings.map(({ kind, message, keys }) => (
        <Notice key={kind} tone="warning">
          {message}: {keys.join(", ")}
        </Notice>
      ))}
      {converted.length > 0 && (
        <Notice>A .env file has only text, so these lose their JSON type: {converted.join(", ")}</Notice>
      )}
      {format === "env" && /['"]/.test(text) && (
        <p class="hint">
          Values are quoted for a shell. <code>docker run --env-file</code> and <code>kubectl --from-env-file</code>{" "}
          keep the quotes as part of the value. JSON keeps every value exact.
        </p>
      )}
      <div class="row end">
        <span class="hint">The file is not encrypted.</span>
        {errors.length === 0 && <CopyButton text={text} label="Copy the file's content" />}
        <Button
          variant="primary"
          icon="download"
          disabled={text === ""}
          onClick={() => download(`${name}.${format}`, text)}
        >
          Download
        </Button>
      </div>
    </Dialog>
  );
}
