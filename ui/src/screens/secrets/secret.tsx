// One secret: its fields, history and metadata, kept current by a watch.
import { useState } from "preact/hooks";
import { Badge, Button, SpaceWarning, Tabs } from "../../components/controls";
import { Card, Page } from "../../components/page";
import { Async, Empty, LiveBadge, Notice } from "../../components/states";
import { CopyButton, Facts, SecretValue, Time } from "../../components/values";
import { cli } from "../../lib/command";
import { plural } from "../../lib/format";
import { indentJson, joinObject } from "../../lib/json";
import { Editor } from "./editor";
import { ExportDialog } from "./export-dialog";
import { displayText, type Fields, isString } from "./fields";
import { History } from "./history";
import type { KvPath } from "./kv";
import { MetadataTab } from "./metadata";
import { RenameDialog } from "./rename-dialog";
import { SecretActions, writeAccess } from "./secret-actions";
import { latestOf, type SecretState, useSecret } from "./secret-state";
import { type VersionAction, VersionDialog } from "./version-dialogs";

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
  renamedTo,
  start,
}: {
  path: KvPath;
  state: SecretState;
  renamedTo?: KvPath;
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
    return (
      <Empty icon="key" title={metadata ? "This version does not exist" : "There is no secret at this path"}>
        {renamedTo && (
          <p>
            It was renamed to <a href={renamedTo.href()}>{renamedTo.full}</a>.
          </p>
        )}
      </Empty>
    );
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
  const { loaded, watch, renamedTo } = useSecret(path, version);
  const { secret, metadata } = loaded.data ?? {};
  const [action, setAction] = useState<VersionAction>();
  const [renaming, setRenaming] = useState(false);
  const closeDialog = () => {
    setAction(undefined);
    loaded.reload();
  };

  const actions = tab === "fields" && version === undefined && loaded.data && (
    <SecretActions path={path} state={loaded.data} start={setAction} onRename={() => setRenaming(true)} />
  );
  const content = (state: SecretState) => {
    if (tab === "edit") {
      const { mayPut, mayPatch } = writeAccess(path, state);
      return (
        <Editor
          path={path}
          latest={latestOf(state)}
          metadata={state.metadata}
          renamedTo={renamedTo}
          mayRead={state.secret !== undefined}
          patches={mayPatch && (!mayPut || query.has("patch"))}
          reload={loaded.reload}
        />
      );
    }
    if (tab === "history" && state.metadata)
      return <History path={path} metadata={state.metadata} query={query} can={state.can} start={setAction} />;

    const fields = <FieldsTab path={path} state={state} renamedTo={renamedTo} start={setAction} />;
    if (tab !== "metadata") return fields;
    return (
      <MetadataTab
        path={path}
        metadata={state.metadata}
        fallback={fields}
        can={state.can}
        reload={loaded.reload}
        onRemove={() => setAction({ kind: "remove" })}
      />
    );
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
          {path.watchable && <LiveBadge watch={watch} error={loaded.error} />}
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
      {action && loaded.data && <VersionDialog path={path} state={loaded.data} action={action} onClose={closeDialog} />}
      {renaming && <RenameDialog path={path} onClose={() => setRenaming(false)} />}
    </Page>
  );
}
