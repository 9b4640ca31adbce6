// Confirms the actions that delete, restore and roll back versions.
import { ApiError } from "../../api/errors";
import { remove, write } from "../../api/http";
import { ConfirmDialog } from "../../components/dialog";
import { Async, Notice } from "../../components/states";
import { toast } from "../../components/toast";
import { cli } from "../../lib/command";
import { useLoad } from "../../lib/hooks";
import { navigate } from "../../lib/router";
import { Diff } from "./diff";
import { type KvPath, readSecret, writeSecret } from "./kv";

export type VersionAction =
  | { kind: "delete" | "undelete" | "destroy" | "rollback"; version: number }
  /** Needs `delete` on the data path, where "delete" needs `update` on the delete path. */
  | { kind: "delete-latest"; version: number }
  /** Removes the secret with all of its versions. */
  | { kind: "remove" };

const DESCRIPTIONS = {
  delete: ["Delete", "Deleted", "Clients can no longer read it. You can undelete it later."],
  undelete: ["Undelete", "Undeleted", "Clients can read it again."],
  destroy: ["Destroy", "Destroyed", "Its data is removed permanently. This cannot be undone."],
} as const;

interface Props {
  path: KvPath;
  onClose: () => void;
}

function RollbackDialog({ path, version, onClose }: Props & { version: number }) {
  const pair = useLoad(
    (signal) => Promise.all([readSecret(path, undefined, signal), readSecret(path, version, signal)]),
    [],
  );
  const [current, old] = pair.data ?? [];
  const run = async () => {
    if (!current || !old?.fields) return;
    await writeSecret(path, old.fields, current).finally(pair.reload);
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
      <p>This saves its fields as a new version. The history is kept.</p>
      <Async state={pair}>
        {([from, to]) =>
          to.fields ? (
            <Diff before={from.fields} after={to.fields} labels={["Now", "After the rollback"]} />
          ) : (
            <Notice tone="warning">This version is deleted.</Notice>
          )
        }
      </Async>
    </ConfirmDialog>
  );
}

export function VersionDialog({ path, action, onClose }: Props & { action: VersionAction }) {
  if (action.kind === "remove") {
    const run = async () => {
      await remove(path.api("metadata"), { deduplicate: true });
      toast(`Deleted ${path.full}`);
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
    const run = async () => {
      if ((await readSecret(path)).version !== action.version)
        throw new ApiError("invalid", "Someone else has saved a newer version. Nothing was deleted.");
      await remove(path.api("data"), { deduplicate: true });
      toast(`Deleted version ${action.version}`);
    };
    return (
      <ConfirmDialog
        title={`Delete version ${action.version}?`}
        action="Delete"
        danger
        command={cli("kv delete", {}, path.full)}
        run={run}
        onClose={onClose}
      >
        <p>{DESCRIPTIONS.delete[2]}</p>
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
      <p>{description}</p>
    </ConfirmDialog>
  );
}
