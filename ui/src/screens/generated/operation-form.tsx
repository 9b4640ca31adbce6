// A form for any operation, built from its field declarations.
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { ApiError } from "../../api/errors";
import { type Envelope, send } from "../../api/http";
import { Button, Form, SelectField, TextField } from "../../components/controls";
import { ConfirmDialog } from "../../components/dialog";
import { ErrorNotice } from "../../components/states";
import { CliCommand, download } from "../../components/values";
import { useAction } from "../../lib/hooks";
import { isObject, jsonProblem, parseJson } from "../../lib/json";
import { useUnsavedWarning } from "../../lib/router";
import { FieldInput } from "./field-input";
import {
  commandFor,
  type Control,
  type Entry,
  fromControl,
  isSensitive,
  label,
  plainText,
  toBody,
  toControl,
  valueAt,
} from "./field-values";
import type { Backend } from "./backend";
import type { FieldSpec, Operation } from "./openapi";

/** A form with at most this many fields folds none away. */
const SHORT_FORM_FIELDS = 6;

/** A path parameter: a fixed value, a list of choices, or text that the user enters. */
export type Parameter = string | string[] | { initial: string };

export interface Outcome {
  response: Partial<Envelope>;
  parameters: string[];
  /** The response's text, which has its numbers and key order intact. */
  text: string;
}

interface Props {
  backend: Backend;
  operation: Operation;
  parameters: readonly Parameter[];
  /** The names of the fields to show first. */
  first?: string;
  /** The stored object that the form edits. */
  current?: Record<string, unknown>;
  /** Set if a write resets omitted fields. The form then reads the object again, and sends its other values too. */
  reread?: () => Promise<Record<string, unknown>>;
  /** Values that are sent without being shown as fields. */
  fixed?: Record<string, unknown>;
  wraps?: boolean;
  /** Asks for confirmation. */
  danger?: boolean;
  submit: string;
  cancel?: string;
  /** Runs before the request, and throws to prevent it. */
  check?: (parameters: string[]) => Promise<void>;
  /** Returns a CLI command that is more specific than `tenure write`. */
  command?: (parameters: string[], entries: Entry[]) => string;
  onStart?: () => void;
  onDone: (outcome: Outcome) => void;
  children?: ComponentChildren;
}

async function execute(
  { method }: Operation,
  path: string,
  body: Record<string, unknown> | string,
  wrapTtl: string,
): Promise<Omit<Outcome, "parameters">> {
  const headers = wrapTtl ? { "X-Vault-Wrap-TTL": wrapTtl } : undefined;
  const hasBody = method === "POST" || method === "PATCH";
  const query = hasBody
    ? {}
    : Object.fromEntries(Object.entries(body).map(([name, value]) => [name, [value].flat().map(plainText).join(",")]));
  // A GET can issue credentials, so it is not repeated either.
  const options = {
    headers,
    body: hasBody ? body : undefined,
    idempotent: method === "LIST",
    allowNotFound: method === "LIST",
  };
  const response = await send(method === "LIST" ? "GET" : method, path, {
    ...options,
    query: method === "LIST" ? { ...query, list: "true" } : query,
  });
  if (response.status === 404) return { response: { data: { keys: [] } }, text: "" };
  if (response.status !== 204 && !response.headers.get("Content-Type")?.includes("json")) {
    download(path.replace(/\W+/g, "-"), await response.blob());
    return { response: {}, text: "" };
  }
  const text = await response.text();
  const parsed = text === "" ? {} : parseJson(text);
  return {
    text,
    response:
      isObject(parsed) && "request_id" in parsed ? parsed : { data: isObject(parsed) ? parsed : { value: parsed } },
  };
}

function arrange(fields: readonly FieldSpec[], first: string | undefined): [shown: FieldSpec[], folded: FieldSpec[]] {
  if (first === undefined && fields.length <= SHORT_FORM_FIELDS)
    return [fields.toSorted((a, b) => Number(b.required) - Number(a.required)), []];
  const named = (first ?? "").split(" ").flatMap((name) => fields.filter((field) => field.name === name));
  const shown = [...new Set([...named, ...fields.filter((field) => field.required)])];
  return shown.length === 0 && first === undefined
    ? [[...fields], []]
    : [shown, fields.filter((field) => !shown.includes(field))];
}

export function OperationForm(props: Props) {
  const { backend, operation, current, fixed, wraps } = props;
  const [values, setValues] = useState(() =>
    props.parameters.map((each) =>
      typeof each === "string" ? each : Array.isArray(each) ? (each[0] ?? "") : each.initial,
    ),
  );
  const [edits, setEdits] = useState<Record<string, Control>>({});
  const [json, setJson] = useState("");
  const [wrapTtl, setWrapTtl] = useState(wraps ? "30m" : "");
  const [confirming, setConfirming] = useState(false);
  const action = useAction();
  const path = backend.path(operation, values);
  const stored = (field: FieldSpec, object = current) => valueAt(object, field.name) ?? valueAt(fixed, field.name);
  const isEdited = (field: FieldSpec) =>
    field.name in edits &&
    JSON.stringify(edits[field.name]?.value) !== JSON.stringify(toControl(field, stored(field)).value);
  useUnsavedWarning(props.cancel !== undefined && operation.fields.some(isEdited));

  const entries = (latest = current): Entry[] =>
    operation.fields.flatMap((field): Entry[] => {
      const edit = edits[field.name];
      if (edit && (isEdited(field) || (edit.kind === "boolean" && !current)))
        return [[field, fromControl(field, edit)]];
      const resend = !current || field.required || props.reread;
      return resend && stored(field, latest) !== undefined ? [[field, stored(field, latest)]] : [];
    });
  const command = () => {
    const shown = backend.path(
      operation,
      operation.parameters.map((name, index) => values[index] || name.toUpperCase()),
    );
    try {
      return props.command?.(values, entries()) ?? commandFor(operation, shown, entries(), { "wrap-ttl": wrapTtl });
    } catch {
      return commandFor({ ...operation, freeform: true }, shown); // A JSON field is incomplete.
    }
  };
  const run = async () => {
    props.onStart?.();
    const problem = operation.freeform && jsonProblem(json);
    if (problem) throw new ApiError("invalid", problem);
    backend.checkParameters(operation, values);
    await props.check?.(values);
    const sent = entries(await props.reread?.());
    const redacted = sent.find(([field, value]) =>
      [value, stored(field)].every((text) => typeof text === "string" && isSensitive(field) && text.includes("***")),
    );
    if (redacted)
      throw new ApiError(
        "invalid",
        `${label(redacted[0].name)} still has the *** with which the server hides credentials. Enter the complete value.`,
      );
    const body = operation.freeform ? json : toBody(sent);
    props.onDone({ ...(await execute(operation, path, body, wrapTtl)), parameters: values });
  };

  const parameterInput = (name: string, index: number) => {
    const parameter = props.parameters[index];
    const field = {
      label: label(name.replace(/^role(_name)?$/, "name")),
      required: true,
      value: values[index] ?? "",
      onInput: (value: string) => setValues(values.with(index, value)),
    };
    return typeof parameter === "string" ? null : Array.isArray(parameter) ? (
      <SelectField key={name} {...field} options={parameter} />
    ) : (
      <TextField key={name} {...field} autofocus={index === 0} />
    );
  };
  const fieldInput = (field: FieldSpec) => {
    const hidden = current && field.writeOnly && stored(field) === undefined;
    const note = hidden
      ? !props.reread
        ? "Leave it empty to keep the stored value."
        : "The stored value is not shown, and saving removes it unless you enter it again."
      : undefined;
    const control = edits[field.name] ?? toControl(field, stored(field));
    return (
      <FieldInput
        key={field.name}
        field={field}
        control={control}
        note={note}
        prefix={backend.prefix}
        path={path}
        onInput={(changed) => setEdits({ ...edits, [field.name]: changed })}
      />
    );
  };
  const [shown, folded] = arrange(
    operation.fields.filter(({ name }) => valueAt(fixed, name) === undefined),
    props.first,
  );
  // A write-only value that saving would remove must not be out of sight.
  const atRisk = folded.filter((field) => current && field.writeOnly && props.reread);
  const wrapping = (
    <TextField
      label="Wrapping TTL"
      hint="Returns a single-use token for the response, which is valid for this long."
      required={wraps}
      value={wrapTtl}
      onInput={setWrapTtl}
    />
  );
  const mayWrap =
    !wraps && props.cancel === undefined && operation.method !== "DELETE" && !path.startsWith("sys/wrapping/");
  return (
    <>
      <Form onSubmit={() => (props.danger ? setConfirming(true) : action.run(run))}>
        {props.children}
        {operation.parameters.map(parameterInput)}
        {operation.freeform && (
          <TextField label="Data" hint="A JSON object." rows={6} secret required value={json} onInput={setJson} />
        )}
        {[...shown, ...atRisk].map(fieldInput)}
        {wraps && wrapping}
        {(folded.length > atRisk.length || mayWrap) && (
          <details>
            <summary>More options</summary>
            <div class="stack">
              {folded.filter((field) => !atRisk.includes(field)).map(fieldInput)}
              {mayWrap && wrapping}
            </div>
          </details>
        )}
        <ErrorNotice error={action.error} />
        <div class="row">
          <Button submit variant={props.danger ? "danger" : "primary"} busy={action.busy}>
            {props.submit}
          </Button>
          {props.cancel !== undefined && <Button href={props.cancel}>Cancel</Button>}
        </div>
        <CliCommand command={command()} />
      </Form>
      {confirming && (
        <ConfirmDialog
          title={`${props.submit}?`}
          action={props.submit}
          danger
          command={command()}
          run={run}
          onClose={() => setConfirming(false)}
        >
          <p>{operation.summary}</p>
        </ConfirmDialog>
      )}
    </>
  );
}
