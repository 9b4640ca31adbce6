// Runs one operation, and shows its result beside the form.
import { useEffect, useRef, useState } from "preact/hooks";
import { Badge } from "../../components/controls";
import { Card } from "../../components/page";
import { Notice } from "../../components/states";
import { Facts, SecretValue } from "../../components/values";
import { indentJson, splitObject } from "../../lib/json";
import type { Call } from "./access";
import { shapeOf, type Task } from "./catalog";
import { DataView, isEmpty } from "./data-view";
import { Help } from "./field-input";
import { OperationForm, type Outcome, type Parameter } from "./operation-form";
import type { Backend } from "./backend";
import type { Operation } from "./openapi";

/** The fields of a result that the user most likely came for. */
const LEADING_FIELDS = ["token", "client_token", "username", "password", "certificate", "private_key"];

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

export function Result({ outcome: { response, text }, operation }: { outcome: Outcome; operation: Operation }) {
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
      {response.warnings?.map((warning) => (
        <Notice key={warning} tone="warning">
          {warning}
        </Notice>
      ))}
      {isEmpty(data) ? (
        <Notice tone="success">{operation.method === "LIST" ? "The list is empty." : "The request succeeded."}</Notice>
      ) : (
        <Card flush title="Result" actions={response.wrap_info && <Badge>Wrapped</Badge>}>
          <div class="result">
            {hasUserData ? (
              <Unwrapped text={text} />
            ) : (
              <DataView data={data} display={operation.method === "LIST" ? { declared: [] } : {}} />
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
  const [outcome, setOutcome] = useState<Outcome>();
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
        onStart={() => setOutcome(undefined)}
        onDone={setOutcome}
      >
        <p class="muted">
          <Help text={operation.summary} />
        </p>
      </OperationForm>
      {outcome && <Result outcome={outcome} operation={operation} />}
    </div>
  );
}
