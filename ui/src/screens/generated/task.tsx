// Runs one operation, and shows its result beside the form.
import { useEffect, useRef, useState } from "preact/hooks";
import { ApiError } from "../../api/errors";
import { kindOfPath } from "../../api/identities";
import { Badge } from "../../components/controls";
import { Help } from "../../components/help";
import { Card, Page } from "../../components/page";
import { Notice } from "../../components/states";
import { Facts, SecretValue } from "../../components/values";
import { useDraft } from "../../lib/drafts";
import { indentJson, splitObject } from "../../lib/json";
import { mayLose, useUnsavedWarning } from "../../lib/router";
import type { Call } from "./access";
import { shapeOf, type Task } from "./catalog";
import { DataView, hasPrivateKey } from "./data-view";
import type { Outcome } from "./execute";
import { isEmpty } from "./field-values";
import { OperationForm, type Parameter } from "./operation-form";
import type { Backend } from "./backend";
import type { Operation } from "./openapi";
import type { TabContext } from "./tab-context";

/** The fields of a result that the user most likely came for. */
const LEADING_FIELDS = [
  "token",
  "client_token",
  "service_account_token",
  "username",
  "password",
  "certificate",
  "private_key",
];

/** Returns the parameters of a catalog path. */
export function parametersOf(path: string, item?: string): Parameter[] {
  return Array.from(
    path.matchAll(/\*|\{([^}]*)\}/g),
    ([match, choices]) => (match === "*" ? item : choices ? choices.split("|") : undefined) ?? { initial: "" },
  );
}

export function callOf(
  backend: Backend,
  { path, method = "POST" }: Pick<Task, "path" | "method">,
  item?: string,
): Call {
  return [
    backend.find(method, shapeOf(path)),
    parametersOf(path, item).map((parameter) => (typeof parameter === "string" ? parameter : undefined)),
  ];
}

/** Unwrapped data belongs to a user, so its field names say nothing about what is secret. */
function Unwrapped({ text }: { text: string }) {
  const data = splitObject(text).find(([key]) => key === "data")?.[1] ?? "{}";
  const display = (source: string) => (source.startsWith('"') ? (JSON.parse(source) as string) : indentJson(source));
  return (
    <Facts
      facts={splitObject(data).map(([key, source]) => [key, <SecretValue name={key} value={display(source)} />])}
    />
  );
}

interface ResultProps {
  outcome: Outcome;
  operation: Operation;
  warning?: string;
  onTaken?: (text: string) => void;
}

export function Result({ outcome: { response, text }, operation, warning, onTaken }: ResultProps) {
  const card = useRef<HTMLDivElement>(null);
  useEffect(() => card.current?.scrollIntoView({ block: "nearest" }), []);
  const lease = response.lease_id ? { lease_id: response.lease_id, lease_duration: response.lease_duration } : {};
  const leading = Object.fromEntries(LEADING_FIELDS.map((name) => [name, undefined]));
  const data = Object.fromEntries(
    Object.entries({ ...leading, ...(response.wrap_info ?? response.auth ?? response.data), ...lease }).filter(
      ([, value]) => !isEmpty(value),
    ),
  );
  const hasUserData =
    /^(wrapping\/unwrap|data\/.*|leases\/payload\/.*|\{path\})$/.test(operation.template) &&
    !response.auth &&
    !response.wrap_info;
  return (
    <div ref={card} class="stack" role="region" aria-label="Result">
      {[warning, ...(response.warnings ?? [])].map(
        (each) =>
          each && (
            <Notice key={each} tone="warning">
              {each}
            </Notice>
          ),
      )}
      {isEmpty(data) ? (
        <Notice tone="success">{operation.method === "LIST" ? "The list is empty." : "The request succeeded."}</Notice>
      ) : (
        <Card flush title="Result" actions={response.wrap_info && <Badge>Wrapped</Badge>}>
          <div class="result">
            {hasUserData ? (
              <Unwrapped text={text} />
            ) : (
              <DataView
                data={data}
                display={
                  operation.method === "LIST" ? { declared: [] } : { onTaken, owner: kindOfPath(operation.template) }
                }
              />
            )}
          </div>
        </Card>
      )}
    </div>
  );
}

interface Props {
  backend: Backend;
  operation: Operation;
  task: Task;
  item?: string;
}

export function TaskView({ backend, operation, task, item }: Props) {
  // Only a private key that the user has not taken is worth keeping through a seal.
  const [untaken, setUntaken] = useDraft<Outcome | undefined>(
    JSON.stringify(["result", backend.path(operation), item]),
    () => undefined,
  );
  const [outcome, setOutcome] = useState(untaken);
  const keysOf = (result?: Outcome) =>
    Object.entries(result?.response.data ?? {}).flatMap(([key, value]) => (hasPrivateKey(key, value) ? [value] : []));
  const show = (result?: Outcome) => {
    setOutcome(result);
    setUntaken(keysOf(result).length > 0 ? result : undefined);
  };
  const [awaitsKey, setAwaitsKey] = useState(false);
  const start = (values: string[]) => {
    if (!mayLose()) throw new ApiError("invalid", "Nothing was sent. Copy or download the private key first.");
    show(undefined);
    setAwaitsKey(/(^|\/)issue\//.test(operation.template) || backend.path(operation, values).endsWith("/exported"));
  };
  useUnsavedWarning(awaitsKey, "A private key is still being issued, and it cannot be shown later. Discard it?");
  useUnsavedWarning(
    untaken !== undefined,
    "You have not copied or downloaded the private key, and it cannot be shown again. Discard it?",
  );
  // An item's task without the item in its path takes it as its first field.
  const fixed = item !== undefined && !task.path.includes("*") ? { [task.fields ?? ""]: item } : undefined;
  return (
    <div class="task">
      <OperationForm
        backend={backend}
        operation={operation}
        parameters={parametersOf(task.path, item)}
        first={task.fields}
        fixed={fixed}
        wraps={task.wraps}
        danger={task.danger}
        submit={task.title}
        check={start}
        onDone={show}
        onSettled={() => setAwaitsKey(false)}
      >
        <p class="muted">
          <Help text={operation.summary} />
        </p>
      </OperationForm>
      {outcome && (
        <Result
          outcome={outcome}
          operation={operation}
          warning={untaken && "Copy or download the private key. It is shown only once."}
          onTaken={(text) => keysOf(outcome).includes(text) && setUntaken(undefined)}
        />
      )}
    </div>
  );
}

export function TaskPage({
  tab,
  task,
  operation,
  title = task.title,
}: {
  tab: TabContext;
  task: Task;
  operation: Operation;
  title?: string;
}) {
  return (
    <Page title={title} crumbs={tab.crumbs}>
      <TaskView key={title} backend={tab.backend} operation={operation} task={task} />
    </Page>
  );
}
