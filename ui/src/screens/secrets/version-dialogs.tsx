// Confirms the actions that delete, restore and roll back versions.
import type { Can } from "../../api/capabilities";
import { ApiError } from "../../api/errors";
import { remove, write } from "../../api/http";
import { ConfirmDialog } from "../../components/dialog";
import { Async, Notice } from "../../components/states";
import { toast } from "../../components/toast";
import { cli } from "../../lib/command";
import { useLoad } from "../../lib/hooks";
import { navigate } from "../../lib/router";
import { Diff } from "./diff";
import { type KvPath, readMetadata, readSecret, writeSecret } from "./kv";
import { readMountLimit, RetentionNotice } from "./retention";
import type { SecretState } from "./secret-state";

export type VersionAction =
  | { kind: "delete" | "undelete" | "destroy" | "rollback"; version: number }
  /** Needs `delete` on the data path, where "delete" needs `update` on the delete path. Version 0 is unknown. */
  | { kind: "delete-latest"; version: number }
  /** Removes the secret with all of its versions. */
  | { kind: "remove" };

const DESCRIPTIONS = {
  delete: ["Delete", "Deleted", "Clients can no longer read it."],
  undelete: ["Undelete", "Undeleted", "Clients can read it again."],
  destroy: ["Destroy", "Destroyed", "Its data is removed permanently. This cannot be undone."],
} as const;

/** Returns the way in which the token may delete a version, if it has one. */
export function deletionOf(path: KvPath, can: Can, version: number, isLatest: boolean): VersionAction | undefined {
  if (path.versioned && version > 0 && can(path.api("delete"), "update")) return { kind: "delete", version };
  if (!isLatest || !can(path.api("data"), "delete")) return undefined;

  return path.versioned ? { kind: "delete-latest", version } : { kind: "remove" };
}

interface Props {
  path: KvPath;
  onClose: () => void;
}

function RollbackDialog({ path, version, onClose }: Props & { version: number }) {
  const preview = useLoad(
    (signal) =>
      Promise.all([
        readSecret(path, undefined, signal),
        readSecret(path, version, signal),
        readMetadata(path, signal),
        readMountLimit(path, signal),
      ]),
    [],
  );
  const [current, old] = preview.data ?? [];
  const run = async () => {
    if (!current || !old?.fields) return;
    await writeSecret(path, old.fields, current).finally(preview.reload);
    toast(`Saved version ${version} as version ${current.version + 1}`);
  };
  return (
    <ConfirmDialog
      wide
      title={`Roll back to version ${version}?`}
      action="Roll back"
      command={cli("kv rollback", { version }, path.full)}
      disabled={!old?.fields}
      run={run}
      onClose={onClose}
    >
      <p>This saves its fields as a new version.</p>
      <Async state={preview}>
        {([from, to, metadata, mountLimit]) =>
          to.fields ? (
            <>
              <Diff before={from.fields} after={to.fields} labels={["Now", "After the rollback"]} />
              <RetentionNotice metadata={metadata} mountLimit={mountLimit}>
                <p>The history is kept.</p>
              </RetentionNotice>
            </>
          ) : (
            <Notice tone="warning">This version is deleted.</Notice>
          )
        }
      </Async>
    </ConfirmDialog>
  );
}

export function VersionDialog({ path, state, action, onClose }: Props & { state: SecretState; action: VersionAction }) {
  const { can, secret, metadata } = state;
  const undoing = can(path.api("undelete"), "update") ? "You can undelete it later." : "Your token cannot undelete it.";
  // The server does not report whether a deletion found anything.
  const doubt = secret || metadata ? "" : ", if it existed";

  if (action.kind === "remove") {
    const run = async () => {
      await remove(path.api("metadata"), { deduplicate: true });
      toast(`Deleted ${path.full}${doubt}`);
      navigate(path.parent?.href() ?? path.href());
    };
    const command = cli(path.versioned ? "kv metadata delete" : "kv delete", {}, path.full);
    return (
      <ConfirmDialog
        title={`Delete ${path.title} permanently?`}
        action="Delete permanently"
        danger
        confirmText="delete"
        command={command}
        run={run}
        onClose={onClose}
      >
        <p>This removes the secret{path.versioned && ", its metadata and all of its versions"}. It cannot be undone.</p>
      </ConfirmDialog>
    );
  }
  if (action.kind === "delete-latest") {
    const subject = action.version > 0 ? `version ${action.version}` : "the latest version";
    const readLatest = async () =>
      secret ? (await readSecret(path)).version : (await readMetadata(path)).current_version;
    const run = async () => {
      if (action.version > 0 && (await readLatest()) !== action.version)
        throw new ApiError("invalid", "Someone else has saved a newer version. Nothing was deleted.");
      await remove(path.api("data"), { deduplicate: true });
      toast(`Deleted ${subject}${doubt}`);
    };
    return (
      <ConfirmDialog
        title={`Delete ${subject}?`}
        action="Delete"
        danger
        command={cli("kv delete", {}, path.full)}
        run={run}
        onClose={onClose}
      >
        <p>
          {DESCRIPTIONS.delete[2]} {undoing}
        </p>
      </ConfirmDialog>
    );
  }
  const { kind, version } = action;
  if (kind === "rollback") return <RollbackDialog path={path} version={version} onClose={onClose} />;
  const [verb, done, description] = DESCRIPTIONS[kind];
  const run = () =>
    write(path.api(kind), { versions: [version] }, { deduplicate: true }).then(() =>
      toast(`${done} version ${version}`),
    );
  return (
    <ConfirmDialog
      title={`${verb} version ${version}?`}
      action={verb}
      danger={kind !== "undelete"}
      command={cli(`kv ${kind}`, { versions: version }, path.full)}
      run={run}
      onClose={onClose}
    >
      <p>
        {description} {kind === "delete" && undoing}
      </p>
    </ConfirmDialog>
  );
}
