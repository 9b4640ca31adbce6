// One object of a collection: its settings, its edit form and its tasks.
import { useState } from "preact/hooks";
import { ApiError, orElse } from "../../api/errors";
import { remove } from "../../api/http";
import { kindOfPath, personName } from "../../api/identities";
import { Badge, Button, Tabs } from "../../components/controls";
import { Card, Page } from "../../components/page";
import { Async, Empty, ErrorNotice, Loading, Notice } from "../../components/states";
import { toast } from "../../components/toast";
import { useAction, useLoad } from "../../lib/hooks";
import { pageNamespace } from "../../lib/namespace";
import { navigate } from "../../lib/router";
import { toEnforcement } from "../mfa/coverage";
import { CoverageCard } from "../mfa/coverage-view";
import { EnrollmentDialog, ManageMfaButton } from "../mfa/enrollment";
import { InheritedMethodUsers } from "../mfa/inherited";
import { RevokeEntity, RevokeEntityButton } from "../tokens/revoke-entity";
import { type Call, useAllowed } from "./access";
import type { Collection, Task } from "./catalog";
import { certificateName, withCertificateFacts } from "./certificate";
import { type Consequences, findConsequences } from "./consequences";
import { ConsequencesDialog } from "./consequences-dialog";
import { SettingsView } from "./data-view";
import type { Data } from "./edits";
import { commandFor, plainText } from "./field-values";
import { ObjectForm, readObject } from "./object-form";
import { withoutRotationState } from "./rotation";
import { RotationCard } from "./rotation-view";
import { slug, type TabContext } from "./tab-context";
import { callOf, TaskView } from "./task";

/** Leaves out what a transit key does not support, and a second revocation. */
function applies({ path }: Task, data: Data | undefined): boolean {
  if (path === "revoke") return !data?.revocation_time;
  if (path === "keys/*/rotate") return data?.imported_key_allow_rotation !== false;
  if (/^(encrypt|decrypt|rewrap|datakey)\//.test(path)) return data?.supports_encryption !== false;
  return !path.startsWith("sign/") || data?.supports_signing !== false;
}

function titleOf({ people, mfa, certificates }: Collection, name: string, data?: Data): string {
  if (certificates) return certificateName(data) || name;
  if (people === "entities") return personName({ ...data, name });
  if (people === "aliases") return plainText(data?.name ?? name);

  return (mfa === "methods" && plainText(data?.method_name)) || name;
}

export function Item({ tab, collection, name }: { tab: TabContext; collection: Collection; name: string }) {
  const { backend, link, query } = tab;
  const reading = callOf(backend, { path: collection.item, method: "GET" }, name);
  const deleting = callOf(backend, { path: collection.item, method: "DELETE" }, name);
  const update = (method: "POST" | "PATCH"): Call =>
    collection.update === false
      ? [undefined]
      : callOf(backend, { path: collection.update ?? collection.item, method }, name);
  const [writing, patching] = [update("POST"), update("PATCH")];
  const allowed = useAllowed(backend, [
    deleting,
    writing,
    patching,
    ...(collection.itemTasks ?? []).map((task) => callOf(backend, task, name)),
  ]);
  const updating = allowed(patching) && !allowed(writing) ? patching : writing;
  const path = backend.prefix + collection.item.replace("*", () => name);
  const editing = query.has("edit") && updating[0] !== undefined;
  const load = async (signal?: AbortSignal) => {
    if (reading[0]) backend.checkParameters(reading[0], [name]);
    const data = await readObject(path, writing[0], signal);
    if (!data) throw new ApiError("not-found", `The ${collection.noun} ${name} does not exist.`);
    return collection.certificates ? withCertificateFacts(data) : data;
  };
  const stored = useLoad(
    async (signal) => (editing ? null : orElse(load(signal), null, "denied")),
    [editing, query.get("task")],
  );
  const [lastRead, setLastRead] = useState<Data>();
  if (stored.data && stored.data !== lastRead) setLastRead(stored.data);
  const isMissing = stored.data === undefined && stored.error?.kind === "not-found";
  if (isMissing && lastRead) setLastRead(undefined);

  const [deletion, setDeletion] = useState<Consequences>();
  const review = useAction();
  const [revoking, setRevoking] = useState(false);
  const [enrolling, setEnrolling] = useState(false);
  const entityId = collection.people === "entities" && lastRead ? plainText(lastRead.id) : undefined;
  const isInherited = collection.mfa === "methods" && (lastRead?.namespace_path ?? pageNamespace) !== pageNamespace;

  const tasks = (collection.itemTasks ?? []).filter(
    (task) => !isMissing && allowed(callOf(backend, task, name)) && applies(task, lastRead),
  );
  const task = tasks.find(({ title }) => slug(title) === query.get("task"));
  const taskOperation = task && callOf(backend, task, name)[0];
  const [updater] = updating;
  const [deleter] = deleting;
  const here = link({ item: name });
  const [deleteVerb, deletedVerb] = collection.lifts ? ["Lift", "Lifted"] : ["Delete", "Deleted"];
  const runDelete = async () => {
    await remove(path);
    toast(`${deletedVerb} the ${collection.noun}`);
    navigate(link());
  };
  const details = (data: Data | null) => {
    if (!data) return <Empty icon="lock" title={`Your token cannot read this ${collection.noun}`} />;
    return (
      <>
        {isInherited && <Notice>This method belongs to an ancestor namespace, and can be changed only there.</Notice>}
        {collection.rotates && <RotationCard role={data} />}
        <Card flush title={collection.rotates ? "Settings" : undefined}>
          <SettingsView
            data={collection.rotates ? withoutRotationState(data) : data}
            owner={kindOfPath(collection.item)}
            declared={updater?.fields ?? []}
            first={`${collection.columns ?? ""} ${collection.fields ?? ""} ${entityId ? "mfa_method_ids" : ""}`}
          />
        </Card>
        {isInherited && <InheritedMethodUsers id={plainText(data.id ?? name)} />}
        {collection.mfa === "enforcements" && <CoverageCard enforcement={toEnforcement(data)} />}
      </>
    );
  };
  const actions = !editing && !task && !isInherited && stored.data !== undefined && (
    <>
      {entityId && <ManageMfaButton onClick={() => setEnrolling(true)} />}
      {entityId && <RevokeEntityButton label="Revoke tokens" onClick={() => setRevoking(true)} />}
      {deleter && allowed(deleting) && (
        <Button
          icon={collection.lifts ? undefined : "trash"}
          busy={review.busy}
          onClick={() => review.run(() => findConsequences(backend, deleter, [name]).then(setDeletion))}
        >
          {deleteVerb}
        </Button>
      )}
      {allowed(updating) && (
        <Button variant="primary" icon="edit" href={link({ item: name, edit: 1 })}>
          Edit
        </Button>
      )}
    </>
  );
  const title = titleOf(collection, name, lastRead);
  const content = () => {
    if (!allowed.ready || (task && stored.data === undefined && !stored.error)) return <Loading />;
    if (task && taskOperation)
      return (
        <TaskView
          key={task.title}
          backend={backend}
          operation={taskOperation}
          task={task}
          item={name}
          subject={title}
          // Encrypting would create a key that has been deleted meanwhile.
          check={task.path.startsWith("encrypt/") ? () => orElse(load(), null, "denied") : undefined}
          onDone={task.danger ? stored.reload : undefined}
        />
      );
    if (!editing || !updater) return <Async state={stored}>{details}</Async>;
    return (
      <ObjectForm
        backend={backend}
        writer={updater}
        values={[name]}
        readPath={path}
        first={collection.fields}
        success={`Saved the ${collection.noun}`}
        back={here}
      />
    );
  };
  const status = lastRead && collection.status?.(lastRead);
  const taskTab = (each: Task) => ({
    label: each.title,
    href: link({ item: name, task: slug(each.title) }),
    current: each === task,
  });
  return (
    <Page
      title={title}
      crumbs={tab.crumbs}
      badges={status && <Badge tone={status.tone}>{status.text}</Badge>}
      actions={actions}
      commands={[reading[0] !== undefined && [`Read this ${collection.noun}`, commandFor(reading[0], path)]]}
    >
      {tasks.length > 0 && !editing && (
        <Tabs
          label={collection.noun}
          tabs={[{ label: "Details", href: here, current: !task }, ...tasks.map(taskTab)]}
        />
      )}
      <ErrorNotice error={review.error} />
      {content()}
      {enrolling && entityId && (
        <EnrollmentDialog
          entity={{ id: entityId, name: title }}
          onClose={() => {
            setEnrolling(false);
            stored.reload();
          }}
        />
      )}
      {revoking && entityId && (
        <RevokeEntity
          id={entityId}
          name={title}
          onClose={() => {
            setRevoking(false);
            stored.reload();
          }}
        />
      )}
      {deletion && deleter && (
        <ConsequencesDialog
          backend={backend}
          operation={deleter}
          consequences={deletion}
          title={`${deleteVerb} the ${collection.noun} ${title}?`}
          action={deleteVerb}
          danger
          final={!collection.lifts}
          command={commandFor(deleter, path)}
          run={runDelete}
          onClose={() => setDeletion(undefined)}
        />
      )}
    </Page>
  );
}
