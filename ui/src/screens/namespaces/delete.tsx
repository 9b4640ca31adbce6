// Confirms the deletion of a namespace, with a preview of its contents. No other view may send that request.
import type { ComponentChildren } from "preact";
import { ApiError } from "../../api/errors";
import { inNamespace } from "../../api/grpc";
import { hasDescendants } from "../../api/namespaces";
import { Button } from "../../components/controls";
import { ConfirmDialog, Dialog } from "../../components/dialog";
import { Loading, Notice } from "../../components/states";
import { toast } from "../../components/toast";
import { Facts } from "../../components/values";
import { cli } from "../../lib/command";
import { abbreviate } from "../../lib/format";
import { useLoad } from "../../lib/hooks";
import { namespaceArgument, namespaceLabel, ROOT } from "../../lib/namespace";
import { type Stock, takeStock } from "./contents";
import { type Lookup, lookUp, namespaces, relativeName, splitPath } from "./model";
import "./namespaces.css";

const PREVIEW_MILLISECONDS = 10_000;

/** A field is undefined if it could not be read. */
interface Preview {
  record?: Lookup;
  hasChildren?: boolean;
  contents: Stock[];
}

async function loadPreview(path: string, closed: AbortSignal): Promise<Preview> {
  const signal = AbortSignal.any([closed, AbortSignal.timeout(PREVIEW_MILLISECONDS)]);
  const [record, hasChildren] = await Promise.all([
    lookUp(path, signal).catch(() => undefined),
    hasDescendants(path, signal).catch(() => undefined),
  ]);

  return { record, hasChildren, contents: record === "absent" || hasChildren ? [] : await takeStock(path, signal) };
}

/** Throws if the namespace is no longer the one in the preview. */
async function checkUnchanged(path: string, previewed?: Lookup): Promise<void> {
  if (typeof previewed !== "object") return;

  const current = await lookUp(path);
  if (typeof current === "object" && current.id !== previewed.id)
    throw new ApiError(
      "invalid",
      "Someone else deleted this namespace and created another with its name. Nothing was deleted. Open this dialog again to preview the new one.",
    );
}

function Amount({ count, names, gap }: Stock): ComponentChildren {
  const number = count.toLocaleString("en-US");
  const lowerBound = count > 0 ? `At least ${number}` : "Unknown";

  return (
    <>
      <strong class={gap && "warning-text"}>{gap ? lowerBound : number}</strong>{" "}
      <span class="muted">{gap ?? abbreviate(names.toSorted())}</span>
    </>
  );
}

function Contents({ hasChildren, contents }: Preview): ComponentChildren {
  return (
    <>
      {contents.some(({ gap }) => gap) && (
        <Notice tone="warning">
          <strong>This preview is incomplete.</strong> The deletion also removes everything that could not be counted.
          Paths are relative to the namespace.
        </Notice>
      )}
      <div class="namespace-contents">
        <Facts facts={contents.map((stock) => [stock.title, <Amount {...stock} />])} />
      </div>
      <p class="hint">
        Also lost, but not counted: keys, certificates, roles, users, MFA settings, batch tokens, and any names that
        your policies hide from lists.
        {hasChildren === undefined && " It is unknown whether the namespace has children. If so, the deletion fails."}
      </p>
    </>
  );
}

interface Props {
  /** The full path of a descendant of the page's namespace. */
  path: string;
  onClose: () => void;
}

export function DeleteNamespace({ path, onClose }: Props): ComponentChildren {
  const preview = useLoad((signal) => loadPreview(path, signal), [path]).data;
  const { parent, name } = splitPath(path);
  const label = namespaceLabel(path);

  async function run(): Promise<void> {
    await checkUnchanged(path, preview?.record);

    const { deleting } = await namespaces.deleteNamespace({ name }, inNamespace(parent));
    if (deleting) toast(`The deletion of ${label} has begun.`);
    else toast("Nothing was deleted.", "warning");
  }

  if (preview?.record === "absent" || preview?.hasChildren)
    return (
      <Dialog title={`Cannot delete ${label}`} onClose={onClose}>
        <p>{preview.hasChildren ? "It has child namespaces. Delete them first." : "This namespace does not exist."}</p>
        <div class="row end">
          <Button onClick={onClose}>Cancel</Button>
        </div>
      </Dialog>
    );

  return (
    <ConfirmDialog
      title={`Delete the namespace ${label}?`}
      action="Delete namespace"
      danger
      wide
      command={cli("namespace delete", { namespace: namespaceArgument(parent) }, name)}
      confirmText={relativeName(path)}
      disabled={!preview}
      run={run}
      onClose={onClose}
    >
      <p>
        This deletes all its data{parent === ROOT && " and quotas"}, and revokes its tokens and leases, including
        database users and AWS keys. <strong>It cannot be undone.</strong>
      </p>
      {preview ? <Contents {...preview} /> : <Loading label="Counting its contents" />}
    </ConfirmDialog>
  );
}
