// One object of a collection: its settings, its edit form and its tasks.
import { useState } from "preact/hooks";
import { orElse } from "../../api/errors";
import { read, remove } from "../../api/http";
import { Button, Tabs } from "../../components/controls";
import { ConfirmDialog } from "../../components/dialog";
import { Card, Page } from "../../components/page";
import { Async, Empty, Loading } from "../../components/states";
import { toast } from "../../components/toast";
import { useLoad } from "../../lib/hooks";
import { isObject } from "../../lib/json";
import { navigate } from "../../lib/router";
import { type Call, useAllowed } from "./access";
import type { Collection, Task } from "./catalog";
import { reportWarnings } from "./collection";
import { SettingsView } from "./data-view";
import { Help } from "./field-input";
import { commandFor } from "./field-values";
import { OperationForm, type Outcome } from "./operation-form";
import { slug, type TabContext } from "./tab-context";
import { callOf, TaskView } from "./task";

type Data = Record<string, unknown>;

/** A database connection returns some of its request fields in a nested object. */
function flattenDetails({ connection_details: nested, ...data }: Data): Data {
  return { ...data, ...(isObject(nested) ? nested : {}) };
}

/** Leaves out what a transit key's type does not support. */
function applies({ path }: Task, data: Data | null | undefined): boolean {
  if (/^(encrypt|decrypt|rewrap|datakey)\//.test(path)) return data?.supports_encryption !== false;
  return !path.startsWith("sign/") || data?.supports_signing !== false;
}

export function Item({ tab, collection, name }: { tab: TabContext; collection: Collection; name: string }) {
  const { backend, link, query } = tab;
  const reading = callOf(backend, { path: collection.item, method: "GET" }, name);
  const deleting = callOf(backend, { path: collection.item, method: "DELETE" }, name);
  const updating: Call =
    collection.update === false ? [undefined] : callOf(backend, { path: collection.update ?? collection.item }, name);
  const allowed = useAllowed(backend, [
    deleting,
    updating,
    ...(collection.itemTasks ?? []).map((task) => callOf(backend, task, name)),
  ]);
  const path = backend.prefix + collection.item.replace("*", () => name);
  const editing = query.has("edit");
  const load = async (signal?: AbortSignal) => {
    if (reading[0]) backend.checkParameters(reading[0], [name]);
    return flattenDetails(await read(path, { signal }));
  };
  const stored = useLoad((signal) => orElse(load(signal), null, "denied"), [editing, query.get("task")]);
  const [lastRead, setLastRead] = useState<Data | null>();
  if (stored.data !== undefined && stored.data !== lastRead) setLastRead(stored.data);
  const [confirming, setConfirming] = useState(false);

  const tasks = (collection.itemTasks ?? []).filter(
    (task) => allowed(callOf(backend, task, name)) && applies(task, lastRead),
  );
  const task = tasks.find(({ title }) => slug(title) === query.get("task"));
  const taskOperation = task && callOf(backend, task, name)[0];
  const [updater] = updating;
  const [deleter] = deleting;
  const here = link({ item: name });
  const saved = (outcome: Outcome) => {
    toast(`Saved the ${collection.noun}`);
    reportWarnings(outcome);
    navigate(here, { replace: true });
  };
  const runDelete = async () => {
    await remove(path);
    toast(`Deleted the ${collection.noun}`);
    navigate(link());
  };
  const details = (data: Data | null) => {
    if (!data) return <Empty icon="lock" title={`Your token cannot read this ${collection.noun}`} />;
    if (editing && updater) {
      return (
        <div class="narrow">
          <OperationForm
            backend={backend}
            operation={updater}
            parameters={[name]}
            first={collection.fields}
            current={data}
            reread={collection.replaces ? load : undefined}
            submit="Save"
            cancel={here}
            onDone={saved}
          />
        </div>
      );
    }
    return (
      <Card flush>
        <SettingsView
          data={data}
          declared={updater?.fields ?? []}
          first={`${collection.columns ?? ""} ${collection.fields ?? ""}`}
        />
      </Card>
    );
  };
  const actions = !editing && !task && stored.data !== undefined && (
    <>
      {allowed(deleting) && (
        <Button icon="trash" onClick={() => setConfirming(true)}>
          Delete
        </Button>
      )}
      {allowed(updating) && stored.data && (
        <Button variant="primary" icon="edit" href={link({ item: name, edit: 1 })}>
          Edit
        </Button>
      )}
    </>
  );
  const taskTab = (each: Task) => ({
    label: each.title,
    href: link({ item: name, task: slug(each.title) }),
    current: each === task,
  });
  return (
    <Page
      title={name}
      crumbs={tab.crumbs}
      actions={actions}
      commands={[reading[0] !== undefined && [`Read this ${collection.noun}`, commandFor(reading[0], path)]]}
    >
      {tasks.length > 0 && !editing && (
        <Tabs
          label={collection.noun}
          tabs={[{ label: "Details", href: here, current: !task }, ...tasks.map(taskTab)]}
        />
      )}
      {!allowed.ready ? (
        <Loading />
      ) : task && taskOperation ? (
        <TaskView key={task.title} backend={backend} operation={taskOperation} task={task} item={name} />
      ) : (
        <Async state={stored}>{details}</Async>
      )}
      {confirming && deleter && (
        <ConfirmDialog
          title={`Delete the ${collection.noun} ${name}?`}
          action="Delete"
          danger
          command={commandFor(deleter, path)}
          run={runDelete}
          onClose={() => setConfirming(false)}
        >
          <p>
            <Help text={deleter.summary} /> This cannot be undone.
          </p>
        </ConfirmDialog>
      )}
    </Page>
  );
}
