// A secret's settings and custom metadata.
import type { ComponentChildren } from "preact";
import type { Can } from "../../api/capabilities";
import { Button } from "../../components/controls";
import { Card } from "../../components/page";
import { Facts, Time } from "../../components/values";
import { useDraft } from "../../lib/drafts";
import type { KvPath, Metadata } from "./kv";
import { MetadataDialog } from "./metadata-dialog";

interface Props {
  path: KvPath;
  metadata?: Metadata;
  /** Shown without metadata. An open dialog then stays, with its input. */
  fallback: ComponentChildren;
  can: Can;
  reload: () => void;
  onRemove: () => void;
}

function Settings({ path, metadata, can, onEdit, onRemove }: Props & { metadata: Metadata; onEdit: () => void }) {
  const custom = Object.entries(metadata.custom_metadata ?? {});
  const inherited = <span class="muted">The mount's setting</span>;
  return (
    <>
      <Card
        flush
        title="Settings"
        actions={
          can(path.api("metadata"), "update", "patch") && (
            <Button variant="quiet" icon="edit" onClick={onEdit}>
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
    </>
  );
}

export function MetadataTab(props: Props) {
  const { path, metadata, fallback, can, reload } = props;
  const [editing, setEditing] = useDraft<Metadata | undefined>(`metadata dialog ${path.full}`, () => undefined);
  const close = () => {
    setEditing(undefined);
    reload();
  };
  return (
    <>
      {metadata ? <Settings {...props} metadata={metadata} onEdit={() => setEditing(metadata)} /> : fallback}
      {editing && (
        <MetadataDialog path={path} metadata={editing} patches={!can(path.api("metadata"), "update")} onClose={close} />
      )}
    </>
  );
}
