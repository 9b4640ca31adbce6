// Renames a kv version 2 secret within its mount.
import { useState } from "preact/hooks";
import type { Can } from "../../api/capabilities";
import { ApiError } from "../../api/errors";
import { write } from "../../api/http";
import { TextField } from "../../components/controls";
import { ConfirmDialog } from "../../components/dialog";
import { Notice } from "../../components/states";
import { toast } from "../../components/toast";
import { cli } from "../../lib/command";
import { navigate } from "../../lib/router";
import { KvPath, nameProblem } from "./kv";

/** Returns whether to offer a rename. The server also checks the new name. Version 1 would store the request. */
export const mayRename = (path: KvPath, can: Can) =>
  path.versioned &&
  can(path.api("move"), "update") &&
  can(path.api("data"), "read") &&
  can(path.api("metadata"), "delete");

export function RenameDialog({ path, onClose }: { path: KvPath; onClose: () => void }) {
  const [name, setName] = useState(path.name);
  const renamed = new KvPath(path.mount, name);
  const problem = nameProblem(name);

  const run = async () => {
    await write(path.api("move"), { destination: name }, { deduplicate: true }).catch((error: unknown) => {
      // The server sends no message for a missing secret, or for a route that it lacks.
      throw error instanceof ApiError && error.kind === "not-found"
        ? new ApiError("invalid", "Nothing was renamed. The secret is gone, or the active node runs an older release.")
        : error;
    });

    toast(`Renamed ${path.full} to ${renamed.full}`);
    navigate(renamed.href(), { replace: true });
  };

  return (
    <ConfirmDialog
      title={`Rename ${path.title}`}
      action="Rename"
      command={cli("kv move", {}, path.full, renamed.full)}
      disabled={problem !== undefined || name === "" || name === path.name}
      unsaved={name !== path.name}
      run={run}
      onClose={onClose}
    >
      <TextField
        label="New name"
        hint={`Under ${path.mount.path}. Slashes create folders. All versions and the metadata move too.`}
        error={problem}
        value={name}
        onInput={setName}
        checkSpaces
        required
        autofocus
      />
      <Notice tone="warning">
        Policies and clients do not follow the name. Anyone who can read the new path can read every version, and
        clients that use the old path no longer find the secret.
      </Notice>
    </ConfirmDialog>
  );
}
