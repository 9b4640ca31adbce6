// Runs one operation, and shows its result beside the form.
import { useState } from "preact/hooks";
import { Help } from "../../components/help";
import { Page } from "../../components/page";
import { useResult } from "../../lib/hooks";
import type { Call } from "./access";
import type { Backend } from "./backend";
import { shapeOf, type Task } from "./catalog";
import type { Outcome } from "./execute";
import type { Operation } from "./openapi";
import { OperationForm, type Parameter } from "./operation-form";
import { Result } from "./result";
import { useShownOnce } from "./shown-once";
import type { TabContext } from "./tab-context";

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

interface Props {
  backend: Backend;
  operation: Operation;
  task: Task;
  item?: string;
  /** The name of the item, for a confirmation. */
  subject?: string;
  /** Runs before the request, and throws to prevent it. */
  check?: () => Promise<unknown>;
  onDone?: () => void;
}

export function TaskView({ backend, operation, task, item, subject, check, onDone }: Props) {
  const once = useShownOnce(operation, JSON.stringify([backend.path(operation), item]));
  const [input, setInput] = useState<unknown>();
  const [repeatable, setRepeatable] = useResult<Outcome>([input]);
  const outcome = once.outcome ?? repeatable;

  async function start(): Promise<void> {
    setRepeatable(undefined);
    await check?.();
  }

  function finish(latest: Outcome): void {
    if (!once.keep(latest)) setRepeatable(latest);
    onDone?.();
  }

  // An item's task without the item in its path takes it as its first field.
  const fixed = item !== undefined && !task.path.includes("*") ? { [task.fields ?? ""]: item } : undefined;
  const fields = operation.fields.map((field) => (field.name === task.required ? { ...field, required: true } : field));

  return (
    <div class="task">
      <OperationForm
        backend={backend}
        operation={{ ...operation, fields }}
        parameters={parametersOf(task.path, item)}
        first={task.fields}
        fixed={fixed}
        wraps={task.wraps}
        danger={task.danger}
        submit={task.title}
        subject={subject}
        check={start}
        onInput={setInput}
        onDone={finish}
      >
        <p class="muted">
          <Help text={operation.summary} />
        </p>
      </OperationForm>
      {outcome && <Result backend={backend} operation={operation} outcome={outcome} uncopied={once.uncopied} />}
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
