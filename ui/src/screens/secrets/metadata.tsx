// A secret's settings and custom metadata.
import type { Can } from "../../api/capabilities";
import { Button } from "../../components/controls";
import { Card } from "../../components/page";
import { Facts, Time } from "../../components/values";
import { useDraft } from "../../lib/drafts";
import type { KvPath, Metadata } from "./kv";
import { MetadataDialog } from "./metadata-dialog";

interface Props {
  path: KvPath;
  metadata: Metadata;
  can: Can;
  reload: () => void;
  onRemove: () => void;
}

export function MetadataTab({ path, metadata, can, reload, onRemove }: Props) {
  const [editing, setEditing] = useDraft<true | undefined>(`metadata dialog ${path.full}`, () => undefined);
  const custom = Object.entries(metadata.custom_metadata ?? {});
  const inherited = <span class="muted">The mount's setting</span>;
  const close = () => {
    setEditing(undefined);
    reload();
  };
  return (
    <>
      <Card
        flush
        title="Settings"
        actions={
          can(path.api("metadata"), "update", "patch") && (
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
      {editing && (
        <MetadataDialog
          path={path}
          metadata={metadata}
          patches={!can(path.api("metadata"), "update")}
          onClose={close}
        />
      )}
    </>
  );
}
