// A secret's settings and custom metadata.
import { useState } from "preact/hooks";
import type { Can } from "../../api/capabilities";
import { write } from "../../api/http";
import { Button, Checkbox, TextField } from "../../components/controls";
import { ConfirmDialog } from "../../components/dialog";
import { filledPairs, type Pair, PairsField } from "../../components/list-fields";
import { Card } from "../../components/page";
import { toast } from "../../components/toast";
import { Facts, Time } from "../../components/values";
import { cli } from "../../lib/command";
import type { KvPath, Metadata } from "./kv";

function EditDialog({ path, metadata, onClose }: { path: KvPath; metadata: Metadata; onClose: () => void }) {
  const [base] = useState(metadata);
  const [maxVersions, setMaxVersions] = useState(String(base.max_versions));
  const [deleteAfter, setDeleteAfter] = useState(base.delete_version_after);
  const [casRequired, setCasRequired] = useState(base.cas_required);
  const [pairs, setPairs] = useState<Pair[]>(Object.entries(base.custom_metadata ?? {}));
  const custom = filledPairs(pairs);
  const settings = {
    max_versions: maxVersions,
    delete_version_after: deleteAfter,
    cas_required: casRequired,
    custom_metadata: Object.fromEntries(custom),
  };
  const flags = {
    "max-versions": maxVersions,
    "delete-version-after": deleteAfter,
    "cas-required": String(casRequired),
    "custom-metadata": custom.map((pair) => pair.join("=")),
  };
  const run = () =>
    write(
      path.api("metadata"),
      { ...settings, metadata_cas: base.current_metadata_version },
      { deduplicate: true },
    ).then(() => toast("Saved the metadata"));
  return (
    <ConfirmDialog
      title="Edit metadata"
      action="Save"
      command={cli("kv metadata put", flags, path.full)}
      run={run}
      onClose={onClose}
    >
      <PairsField
        label="Custom metadata"
        hint="Not secret: anyone who can read the metadata sees it."
        entries={pairs}
        onInput={setPairs}
      />
      <TextField
        label="Versions to keep"
        hint="0 uses the mount's setting."
        value={maxVersions}
        onInput={setMaxVersions}
      />
      <TextField
        label="Delete versions after"
        hint="A duration such as 720h. 0s uses the mount's setting."
        value={deleteAfter}
        onInput={setDeleteAfter}
      />
      <Checkbox label="Require check-and-set" checked={casRequired} onChange={setCasRequired} />
    </ConfirmDialog>
  );
}

interface Props {
  path: KvPath;
  metadata: Metadata;
  can: Can;
  reload: () => void;
  onRemove: () => void;
}

export function MetadataTab({ path, metadata, can, reload, onRemove }: Props) {
  const [editing, setEditing] = useState(false);
  const custom = Object.entries(metadata.custom_metadata ?? {});
  const inherited = <span class="muted">The mount's setting</span>;
  const close = () => {
    setEditing(false);
    reload();
  };
  return (
    <>
      <Card
        flush
        title="Settings"
        actions={
          can(path.api("metadata"), "update") && (
            <Button variant="quiet" icon="edit" onClick={() => setEditing(true)}>
              Edit metadata
            </Button>
          )
        }
      >
        <Facts
          facts={[
            ["Created", <Time value={metadata.created_time} />],
            ["Updated", <Time value={metadata.updated_time} />],
            ["Versions to keep", metadata.max_versions || inherited],
            [
              "Delete versions after",
              metadata.delete_version_after === "0s" ? inherited : metadata.delete_version_after,
            ],
            ["Check-and-set", metadata.cas_required ? "Required" : inherited],
          ]}
        />
      </Card>
      <Card flush={custom.length > 0} title="Custom metadata">
        {custom.length > 0 ? <Facts facts={custom} /> : <p class="muted">None</p>}
      </Card>
      {can(path.api("metadata"), "delete") && (
        <div class="row">
          <Button icon="trash" onClick={onRemove}>
            Delete with all versions
          </Button>
        </div>
      )}
      {editing && <EditDialog path={path} metadata={metadata} onClose={close} />}
    </>
  );
}
