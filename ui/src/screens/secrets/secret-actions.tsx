// The buttons in a secret's header: each action that the token's policies allow.
import type { ComponentChildren } from "preact";
import { Button } from "../../components/controls";
import { isReadable, type KvPath } from "./kv";
import { mayRename } from "./rename-dialog";
import { latestOf, type SecretState } from "./secret-state";
import { deletionOf, type VersionAction } from "./version-dialogs";

/** A token that cannot read can only assume that the secret exists. */
const mayExist = ({ secret, metadata }: SecretState): boolean =>
  !secret || Boolean(secret.fields ?? secret.info ?? metadata);

/** Returns the ways in which the token may write the secret. A patch needs a current version. */
export function writeAccess(path: KvPath, state: SecretState): { mayPut: boolean; mayPatch: boolean } {
  const { can, secret } = state;

  return {
    mayPut: can(path.api("data"), mayExist(state) ? "update" : "create"),
    mayPatch: path.versioned && can(path.api("data"), "patch") && (!secret || secret.fields !== undefined),
  };
}

interface Props {
  path: KvPath;
  state: SecretState;
  start: (action: VersionAction) => void;
  onRename: () => void;
}

export function SecretActions({ path, state, start, onRename }: Props): ComponentChildren {
  const { can, secret, metadata } = state;
  const { version, info } = latestOf(state);
  const { mayPut, mayPatch } = writeAccess(path, state);
  const exists = mayExist(state);

  const hasData = secret ? secret.fields !== undefined : !info || isReadable(info);
  const deletion = hasData && deletionOf(path, can, version, true);
  // With the metadata, the History and Metadata tabs have these actions.
  const lacksTabs = path.versioned && exists && !metadata;

  return (
    <>
      {deletion && (
        <Button icon="trash" onClick={() => start(deletion)}>
          Delete
        </Button>
      )}
      {lacksTabs && info?.destroyed === false && can(path.api("destroy"), "update") && (
        <Button onClick={() => start({ kind: "destroy", version })}>Destroy</Button>
      )}
      {lacksTabs && can(path.api("metadata"), "delete") && (
        <Button onClick={() => start({ kind: "remove" })}>Delete with all versions</Button>
      )}
      {exists && mayRename(path, can) && <Button onClick={onRename}>Rename</Button>}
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
}
