// A form for any operation, built from its field declarations.
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { loadCan } from "../../api/capabilities";
import { ApiError } from "../../api/errors";
import { isIdentityId } from "../../api/identities";
import { Button, Form, SelectField, TextField } from "../../components/controls";
import { LiftedNotice, type LiftedRestriction } from "../../components/lifted-notice";
import { ErrorNotice } from "../../components/states";
import { CliCommand } from "../../components/values";
import { useDraft } from "../../lib/drafts";
import { mayLose, useUnsavedWarning } from "../../lib/guard";
import { useAction, useResult } from "../../lib/hooks";
import { jsonProblem } from "../../lib/json";
import { sameJson } from "../../lib/merge";
import { type Enforcement, TARGET_FIELDS, toEnforcement } from "../mfa/coverage";
import { DeleteNamespace } from "../namespaces/delete";
import { childPath } from "../namespaces/model";
import { resolveMethodNames } from "../mfa/methods";
import type { Backend } from "./backend";
import { type Consequences, findConsequences } from "./consequences";
import { ConsequencesDialog } from "./consequences-dialog";
import { type Change, type Data, findChanges, isFixed, liftedByWrite, planWrite, unchangedFields } from "./edits";
import { execute, type Outcome } from "./execute";
import { commandFor, type Control, type Entry, isSensitive, label, toBody, valueAt } from "./field-values";
import { FormFields } from "./form-fields";
import { useNamesInForm, withNames } from "./identity-fields";
import type { Operation } from "./openapi";
import { FieldChanges, hasLosses, LossDialog, type Losses } from "./save-review";

/** A path parameter: a fixed value, a list of choices, or text that the user enters. */
export type Parameter = string | string[] | { initial: string };

/** The stored object that a form edits. */
export interface Target {
  /** Undefined if the object does not exist yet, or cannot be read. */
  current?: Data;
  /** Returns undefined if the object does not exist. Not set if the token may not read it. */
  reread?: () => Promise<Data | undefined>;
  /** Whether a write resets the omitted fields. */
  replaces: boolean;
}

interface Props {
  backend: Backend;
  operation: Operation;
  parameters: readonly Parameter[];
  /** The names of the fields to show first. */
  first?: string;
  target?: Target;
  /** Values that are sent without being shown as fields. */
  fixed?: Data;
  wraps?: boolean;
  /** Asks for confirmation. */
  danger?: boolean;
  submit: string;
  /** Names the object in a confirmation, instead of the path. */
  subject?: string;
  /** Set if the form stores an object, rather than running a task. */
  cancel?: string;
  /** Runs before the request, and throws to prevent it. */
  check?: (parameters: string[], changes: Change[]) => Promise<void> | void;
  /** Returns a CLI command that is more specific than `tenure write`. */
  command?: (parameters: string[], entries: Entry[]) => string;
  /** Replaces the HTTP request. Its response cannot be wrapped. */
  send?: (body: Data) => Promise<Omit<Outcome, "parameters">>;
  onDone: (outcome: Outcome) => void;
  /** Receives a new value after each edit. */
  onInput?: (input: unknown) => void;
  children?: ComponentChildren;
}

interface Input {
  /** The object as it was when the form opened. */
  base?: Data;
  values: string[];
  edits: Record<string, Control>;
  /** The body of an operation that declares no fields. */
  json: string;
  wrapTtl: string;
}

function fixedEntries({ operation, fixed = {} }: Props): Entry[] {
  return operation.fields.flatMap((field) => (field.name in fixed ? [[field, fixed[field.name]] as const] : []));
}

/** Writes that update an object although their own path cannot be read. */
const UNREAD_UPDATE = /^(keys\/\{\}\/config|entity)$/;

/** Returns the restrictions that a request lifts from an existing object. A new object has none yet. */
function findLifted({ operation, target }: Props, changes: Change[], stored?: Data): LiftedRestriction[] {
  const unread = target ? !target.reread : UNREAD_UPDATE.test(operation.shape);

  return stored || unread ? liftedByWrite(operation, changes, stored) : [];
}

/** If the form saves a login enforcement, returns it as it would be stored. */
async function findEnforcement(
  { backend, operation, target }: Props,
  values: string[],
  merged: Data,
): Promise<Enforcement | undefined> {
  const path = backend.path(operation, values);
  if (operation.method !== "POST" || !path.startsWith("identity/mfa/login-enforcement/")) return undefined;

  const isReadable = target ? target.reread !== undefined : (await loadCan([path]))(path, "read");
  const enforcement = toEnforcement(merged, !isReadable);
  const hasTargets = TARGET_FIELDS.some((name) => enforcement[name].length > 0);
  if (isReadable && (enforcement.mfa_method_ids.length === 0 || !hasTargets))
    throw new ApiError("invalid", "An enforcement needs an MFA method, and at least one auth method, group or entity.");

  const ids = [...enforcement.mfa_method_ids, ...enforcement.identity_group_ids, ...enforcement.identity_entity_ids];
  const name = ids.find((id): boolean => !isIdentityId(id));
  if (name !== undefined)
    throw new ApiError("invalid", `${name} is not an ID. Type a name, and then select its suggestion.`);

  return enforcement;
}

/** Replaces the names of MFA methods with their IDs. */
function withMethodIds(changes: Change[]): Promise<Change[]> {
  const resolve = async (change: Change): Promise<Change> =>
    change.field.name === "mfa_method_ids" && Array.isArray(change.after)
      ? { ...change, after: await resolveMethodNames(change.after.map(String)) }
      : change;

  return Promise.all(changes.map(resolve));
}

/** Rereads the object and sends the request, unless it would lose more than `accepted`. Returns those losses. */
async function submit(
  props: Props,
  { base, values, json, wrapTtl }: Input,
  changes: Change[],
  accepted?: Losses,
): Promise<Losses | undefined> {
  const { backend, operation, target } = props;
  await props.check?.(values, changes);
  const latest = await target?.reread?.();
  if (base && !latest)
    throw new ApiError(
      "invalid",
      "Someone else deleted this object, or your token can no longer read it. Nothing was saved.",
    );
  const replaces = target?.replaces ?? false;
  const { entries, ...plan } = planWrite(operation, await withMethodIds(changes), latest, replaces);
  const redacted = entries.find(
    ([field, value]) =>
      isSensitive(field) &&
      [value, valueAt(latest, field.name)].every((text) => typeof text === "string" && text.includes("***")),
  );
  if (redacted)
    throw new ApiError(
      "invalid",
      `${label(redacted[0].name)} still has the *** with which the server hides credentials. Enter the complete value.`,
    );
  const losses = {
    ...plan,
    blind: replaces && !target?.reread,
    lifted: findLifted(props, changes, latest),
    enforcement: await findEnforcement(props, values, { ...latest, ...toBody(entries) }),
  };
  if (hasLosses(losses) && !sameJson(losses, accepted)) return losses;
  const body = toBody([...fixedEntries(props), ...entries]);
  const result = await (props.send?.(body) ??
    execute(operation, backend.path(operation, values), operation.freeform ? json : body, wrapTtl));
  // The write has succeeded, even if it renamed the object or this read fails.
  const stored = latest && (await target?.reread?.().catch(() => undefined));
  props.onDone({
    ...result,
    parameters: values,
    unchanged: latest && stored && unchangedFields(operation, changes, latest, stored),
  });
  return undefined;
}

function describeCommand(
  props: Props,
  { base, values, wrapTtl }: Input,
  changes: Change[],
  incomplete: boolean,
): string {
  const { backend, operation } = props;
  const path = backend.path(
    operation,
    operation.parameters.map((name, index) => values[index] || name.toUpperCase()),
  );
  if (incomplete) return commandFor({ ...operation, freeform: true }, path);
  const entries = [
    ...fixedEntries(props),
    ...planWrite(operation, changes, base, props.target?.replaces ?? false).entries,
  ];
  return props.command?.(values, entries) ?? commandFor(operation, path, entries, { "wrap-ttl": wrapTtl });
}

/** Returns the title of a confirmation, such as "Delete pki/root?" or "Rotate root password of orders?". */
function question({ submit: action, subject }: Props, path: string): string {
  if (!action.includes(" ")) return `${action} ${subject ?? path}?`;

  return subject ? `${action} of ${subject}?` : `${action}?`;
}

export function ParameterFields({
  names,
  parameters,
  values,
  onInput,
}: {
  names: string[];
  parameters: readonly Parameter[];
  values: string[];
  onInput: (values: string[]) => void;
}) {
  const input = (name: string, index: number) => {
    const parameter = parameters[index];
    const field = {
      label: label(name.replace(/^role(_name)?$/, "name")),
      required: true,
      value: values[index] ?? "",
      onInput: (value: string) => onInput(values.with(index, value)),
    };
    return typeof parameter === "string" ? null : Array.isArray(parameter) ? (
      <SelectField key={name} {...field} options={parameter} />
    ) : (
      <TextField key={name} {...field} checkSpaces autofocus={index === 0} />
    );
  };
  return <>{names.map(input)}</>;
}

export function OperationForm(props: Props) {
  const { backend, operation, parameters, target, fixed = {}, wraps } = props;
  const initialValues = parameters.map((each) =>
    typeof each === "string" ? each : Array.isArray(each) ? (each[0] ?? "") : each.initial,
  );
  const [input, setInput] = useDraft<Input>(
    JSON.stringify(["form", operation.method, backend.path(operation), parameters, fixed]),
    () => ({ base: target?.current, values: initialValues, edits: {}, json: "", wrapTtl: wraps ? "30m" : "" }),
  );

  function update(changed: Partial<Input>): void {
    setInput({ ...input, ...changed });
    props.onInput?.(changed);
  }

  const [sent, setSent] = useState<Input>();
  const [awaitsSecret, setAwaitsSecret] = useState(false);
  const [consequences, setConsequences] = useResult<Consequences>([input]);
  const [namespaceToDelete, setNamespaceToDelete] = useState<string>();
  const [losses, setLosses] = useState<Losses>();
  const action = useAction([input]);
  const path = backend.path(operation, input.values);
  const fields = operation.fields.filter(
    ({ name }) => !(name in fixed) && !(input.base && isFixed(operation, name, input.base)),
  );
  const { changes, problems } = findChanges(fields, input.edits, input.base);
  const edited = changes.length + problems.length > 0;
  const stores = props.cancel !== undefined;
  useUnsavedWarning(input !== sent && (edited || input.json !== "" || !sameJson(input.values, initialValues)));
  useUnsavedWarning(awaitsSecret, "A request is still in progress, and its result cannot be shown later. Discard it?");

  const nameOf = useNamesInForm(path, [
    ...Object.entries(input.base ?? {}),
    ...changes.map(({ field, after }) => [field.name, after] as const),
    ...(losses?.conflicts ?? []).map(({ field, before }) => [field.name, before] as const),
  ]);

  const command = describeCommand(props, input, changes, problems.length > 0);

  async function run(): Promise<void> {
    setAwaitsSecret(operation.shownOnce.length > 0 || input.wrapTtl !== "");
    const found = await submit(props, input, changes, losses).finally(() => setAwaitsSecret(false));
    if (!found) return setSent(input);

    setLosses(found);
    if (losses) throw new ApiError("invalid", "The object has changed again. Nothing was saved.");
  }

  async function confirmOrRun(): Promise<void> {
    if (!mayLose()) return;

    const problem = problems[0] ?? (operation.freeform && jsonProblem(input.json));
    if (problem) throw new ApiError("invalid", problem);
    if (operation.method === "DELETE" && path.startsWith("sys/namespaces/"))
      return setNamespaceToDelete(childPath(input.values[0] ?? ""));

    backend.checkParameters(operation, input.values);
    const body = toBody([...fixedEntries(props), ...changes.map(({ field, after }) => [field, after] as const)]);
    const found = await findConsequences(backend, operation, input.values, body);

    if (props.danger || found.notes.length > 0) setConsequences(found);
    else await run();
  }

  const wrapping = (
    <TextField
      label="Wrapping TTL"
      hint="Returns a single-use token for the response, which is valid for this long."
      required={wraps}
      value={input.wrapTtl}
      onInput={(wrapTtl) => update({ wrapTtl })}
    />
  );
  const mayWrap =
    !wraps && !stores && !props.send && operation.method !== "DELETE" && !path.startsWith("sys/wrapping/");
  return (
    <>
      <Form onSubmit={() => action.run(confirmOrRun)}>
        {props.children}
        <ParameterFields
          names={operation.parameters}
          parameters={parameters}
          values={input.values}
          onInput={(values) => update({ values })}
        />
        {operation.freeform && (
          <TextField
            label="Data"
            hint="A JSON object."
            rows={6}
            secret
            required
            value={input.json}
            onInput={(json) => update({ json })}
          />
        )}
        <FormFields
          operation={operation}
          fields={fields}
          first={props.first}
          base={input.base}
          replaces={target?.replaces ?? false}
          edits={input.edits}
          onInput={(edits) => update({ edits })}
          prefix={backend.prefix}
          path={path}
          nameOf={nameOf}
          more={mayWrap && wrapping}
        >
          {wraps && wrapping}
        </FormFields>
        {stores && <FieldChanges title="Your changes" changes={changes} nameOf={nameOf} />}
        <LiftedNotice lifted={withNames(findLifted(props, changes, input.base), nameOf)} />
        <ErrorNotice error={action.error} />
        <div class="row">
          <Button
            submit
            variant={props.danger ? "danger" : "primary"}
            busy={action.busy}
            disabled={input.base !== undefined && !edited}
          >
            {props.submit}
          </Button>
          {stores && <Button href={props.cancel}>Cancel</Button>}
        </div>
        <CliCommand command={command} />
      </Form>
      {losses && (
        <LossDialog losses={losses} nameOf={nameOf} command={command} run={run} onClose={() => setLosses(undefined)} />
      )}
      {namespaceToDelete && (
        <DeleteNamespace path={namespaceToDelete} onClose={() => setNamespaceToDelete(undefined)} />
      )}
      {consequences && (
        <ConsequencesDialog
          backend={backend}
          operation={operation}
          consequences={consequences}
          title={question(props, path)}
          action={props.submit}
          danger={props.danger}
          command={command}
          run={run}
          onClose={() => setConsequences(undefined)}
        />
      )}
    </>
  );
}
