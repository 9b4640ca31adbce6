// One secret: its fields, history and metadata, kept current by a watch.
import { useState } from "preact/hooks";
import { type Can, loadCan } from "../../api/capabilities";
import { orElse } from "../../api/errors";
import { Badge, Button, SpaceWarning, Tabs } from "../../components/controls";
import { Card, Page } from "../../components/page";
import { Async, Empty, LiveBadge, Notice } from "../../components/states";
import { CopyButton, Facts, SecretValue, Time } from "../../components/values";
import { cli } from "../../lib/command";
import { plural } from "../../lib/format";
import { useLoad, useThrottled } from "../../lib/hooks";
import { indentJson, joinObject } from "../../lib/json";
import { Editor } from "./editor";
import { ExportDialog } from "./export-dialog";
import { displayText, type Fields, isString } from "./fields";
import { History } from "./history";
import { type KvPath, type Metadata, readMetadata, readSecret, type Secret } from "./kv";
import { MetadataTab } from "./metadata";
import { mayRename, RenameDialog } from "./rename-dialog";
import { type VersionAction, VersionDialog } from "./version-dialogs";
import { useKvWatch } from "./watch";

const RELOAD_INTERVAL_MILLISECONDS = 500;

interface State {
  can: Can;
  /** The requested version. Undefined if the token may not read it. */
  secret?: Secret;
  metadata?: Metadata;
}

async function loadState(path: KvPath, version: number | undefined, signal: AbortSignal): Promise<State> {
  const can = await loadCan(
    (["data", "metadata", "delete", "undelete", "destroy", "move"] as const).map((endpoint) => path.api(endpoint)),
  );
  const [secret, metadata] = await Promise.all([
    can(path.api("data"), "read") ? readSecret(path, version, signal) : undefined,
    path.versioned && can(path.api("metadata"), "read")
      ? orElse(readMetadata(path, signal), undefined, "not-found", "denied")
      : undefined,
  ]);
  return { can, secret, metadata };
}

function FieldList({ path, fields }: { path: KvPath; fields: Fields }) {
  const [exporting, setExporting] = useState(false);
  const [revealed, setRevealed] = useState(false);
  const value = (key: string, source: string) => (
    <SecretValue
      key={revealed}
      name={key}
      value={displayText(source)}
      revealed={revealed}
      badge={!isString(source) && <Badge>JSON</Badge>}
    />
  );
  const actions = (
    <>
      <Button variant="quiet" icon={revealed ? "eyeOff" : "eye"} onClick={() => setRevealed(!revealed)}>
        {revealed ? "Hide all" : "Reveal all"}
      </Button>
      <Button variant="quiet" icon="download" onClick={() => setExporting(true)}>
        Export
      </Button>
      <CopyButton text={indentJson(joinObject(fields))} label="Copy all as JSON" />
    </>
  );
  return (
    <Card flush title={plural(fields.size, "field")} actions={fields.size > 0 && actions}>
      {fields.size > 0 ? (
        <div class="secret-fields">
          <Facts facts={[...fields].map(([key, source]) => [key, value(key, source)])} />
        </div>
      ) : (
        <Empty icon="key" title="This secret has no fields" />
      )}
      {exporting && <ExportDialog name={path.title} fields={fields} onClose={() => setExporting(false)} />}
    </Card>
  );
}

function FieldsTab({
  path,
  state: { can, secret, metadata },
  start,
}: {
  path: KvPath;
  state: State;
  start: (action: VersionAction) => void;
}) {
  if (!secret)
    return (
      <Empty icon="lock" title="Your token cannot read this secret">
        <p>
          That needs the read capability on <code>{path.api("data")}</code>.
        </p>
      </Empty>
    );
  const { fields, info, version } = secret;
  if (!fields && !info)
    return <Empty icon="key" title={metadata ? "This version does not exist" : "There is no secret at this path"} />;
  if (!fields) {
    return (
      <Empty icon="trash" title={`Version ${version} is ${info?.destroyed ? "destroyed" : "deleted"}`}>
        {!info?.destroyed && can(path.api("undelete"), "update") && (
          <Button onClick={() => start({ kind: "undelete", version })}>Undelete</Button>
        )}
      </Empty>
    );
  }
  const rollBack = can(path.api("data"), "update") && (
    <Button onClick={() => start({ kind: "rollback", version })}>Roll back</Button>
  );
  return (
    <>
      {metadata && version < metadata.current_version && (
        <Notice
          actions={
            <>
              <Button href={path.href()}>Show the current version</Button>
              {rollBack}
            </>
          }
        >
          This is version {version}. The current version is {metadata.current_version}.
        </Notice>
      )}
      {/* Changed values start masked again. */}
      <FieldList key={joinObject(fields)} path={path} fields={fields} />
      {[...fields.keys()].map((key) => (
        <SpaceWarning key={key} subject={`The key "${key}"`} text={key} />
      ))}
      {info && (
        <p class="hint">
          Saved <Time value={info.created_time} />
          {info.deletion_time && (
            <>
              . Will be deleted <Time value={info.deletion_time} />
            </>
          )}
          .
        </p>
      )}
    </>
  );
}

export function SecretPage({ path, query }: { path: KvPath; query: URLSearchParams }) {
  const tab = query.get("tab") ?? "fields";
  const version = (tab === "fields" && Number(query.get("version"))) || undefined;
  const loaded = useLoad((signal) => loadState(path, version, signal), [version]);
  const { can, secret, metadata } = loaded.data ?? {};
  const reload = useThrottled(loaded.reload, RELOAD_INTERVAL_MILLISECONDS);
  const watch = useKvWatch(path, secret !== undefined, ({ events, stateComplete }) => {
    // Each read is audited, so a watch that starts at the displayed version causes none.
    const unchanged =
      stateComplete &&
      path.versioned &&
      !events[0]?.deleted &&
      secret?.fields &&
      Number(events[0]?.version) === secret.version;
    if ((events.length > 0 || stateComplete) && !unchanged) reload();
  });
  const [action, setAction] = useState<VersionAction>();
  const [renaming, setRenaming] = useState(false);
  const closeDialog = () => {
    setAction(undefined);
    loaded.reload();
  };

  const data = path.api("data");
  const deletion = ({ version }: Secret, allowed: Can): VersionAction =>
    !path.versioned
      ? { kind: "remove" }
      : allowed(path.api("delete"), "update")
        ? { kind: "delete", version }
        : { kind: "delete-latest", version };
  const exists = secret ? Boolean(secret.fields ?? secret.info ?? metadata) : true;
  // A patch needs a current version, which a token that cannot read can only assume.
  const mayPatch = path.versioned && can?.(data, "patch") === true && (!secret || secret.fields !== undefined);
  const mayPut = can?.(data, exists ? "update" : "create") === true;
  const mayDelete = can?.(data, "delete") || (path.versioned && can?.(path.api("delete"), "update"));
  const showsLatest = tab === "fields" && version === undefined;
  const actions = showsLatest && can && (
    <>
      {secret?.fields && mayDelete && (
        <Button icon="trash" onClick={() => setAction(deletion(secret, can))}>
          Delete
        </Button>
      )}
      {metadata && mayRename(path, can) && <Button onClick={() => setRenaming(true)}>Rename</Button>}
      {!secret && mayPatch && (
        <Button variant={mayPut ? undefined : "primary"} icon="edit" href={path.href({ tab: "edit", patch: 1 })}>
          Change fields
        </Button>
      )}
      {(mayPut || (secret && mayPatch)) && (
        <Button variant="primary" icon="edit" href={path.href({ tab: "edit" })}>
          {secret?.fields ? "Edit" : exists ? "Replace" : "Create"}
        </Button>
      )}
    </>
  );
  const content = (state: State) => {
    if (tab === "edit") {
      const latest = { ...state.secret, version: state.secret?.version || (state.metadata?.current_version ?? 0) };
      return (
        <Editor
          path={path}
          latest={latest}
          mayRead={state.secret !== undefined}
          patches={mayPatch && (!mayPut || query.has("patch"))}
          reload={loaded.reload}
        />
      );
    }
    if (tab === "history" && state.metadata)
      return <History path={path} metadata={state.metadata} query={query} can={state.can} start={setAction} />;
    if (tab === "metadata" && state.metadata) {
      return (
        <MetadataTab
          path={path}
          metadata={state.metadata}
          can={state.can}
          reload={loaded.reload}
          onRemove={() => setAction({ kind: "remove" })}
        />
      );
    }
    return <FieldsTab path={path} state={state} start={setAction} />;
  };
  const link = (label: string, name?: string) => ({
    label,
    href: path.href({ tab: name }),
    current: tab === (name ?? "fields"),
  });
  return (
    <Page
      title={path.title}
      crumbs={path.crumbs()}
      badges={
        <>
          {secret?.info && <Badge>Version {secret.version}</Badge>}
          {path.watchable && <LiveBadge watch={watch} />}
        </>
      }
      actions={actions}
      commands={[
        ["Read this secret", cli("kv get", { version }, path.full)],
        path.versioned && ["Read its history and metadata", cli("kv metadata get", {}, path.full)],
        path.watchable && ["Watch it", cli("kv watch", {}, path.full)],
      ]}
    >
      {metadata && tab !== "edit" && (
        <Tabs label="Secret" tabs={[link("Fields"), link("History", "history"), link("Metadata", "metadata")]} />
      )}
      <Async state={loaded}>{content}</Async>
      {action && <VersionDialog path={path} action={action} onClose={closeDialog} />}
      {renaming && <RenameDialog path={path} onClose={() => setRenaming(false)} />}
    </Page>
  );
}
