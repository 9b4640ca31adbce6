// Edits a secret's settings and custom metadata, and merges them with other people's changes.
import { ApiError, orElse } from "../../api/errors";
import { request } from "../../api/http";
import { Changes } from "../../components/changes";
import { Checkbox, TextField } from "../../components/controls";
import { ConfirmDialog } from "../../components/dialog";
import { LIFT_ACTION, LiftedNotice } from "../../components/lifted-notice";
import { PairsField } from "../../components/list-fields";
import { toast } from "../../components/toast";
import { cli } from "../../lib/command";
import { useDraft } from "../../lib/drafts";
import { merge, sameJson } from "../../lib/merge";
import { fromPairs, type Pair } from "../../lib/pairs";
import { CAS_LIFTED } from "../generated/restrictions";
import { type KvPath, type Metadata, readMetadata } from "./kv";

const LABELS = {
  custom_metadata: "Custom metadata",
  max_versions: "Versions to keep",
  delete_version_after: "Delete versions after",
  cas_required: "Require check-and-set",
};

const settingsOf = (metadata: Metadata) => ({
  custom_metadata: metadata.custom_metadata ?? {},
  max_versions: String(metadata.max_versions),
  delete_version_after: metadata.delete_version_after,
  cas_required: metadata.cas_required,
});

type Settings = ReturnType<typeof settingsOf>;

const toForm = (base: Settings, shown = base) => ({
  ...shown,
  base,
  pairs: Object.entries(shown.custom_metadata) as Pair[],
});

export function MetadataDialog({
  path,
  metadata,
  patches,
  onClose,
}: {
  path: KvPath;
  metadata: Metadata;
  patches: boolean;
  onClose: () => void;
}) {
  const [form, setForm] = useDraft(`metadata ${path.full}`, () => toForm(settingsOf(metadata)));
  const filled = form.pairs.filter(([key, value]) => key !== "" || value !== "");
  const mine: Settings = {
    custom_metadata: Object.fromEntries(filled),
    max_versions: form.max_versions || "0",
    delete_version_after: form.delete_version_after || "0s",
    cas_required: form.cas_required,
  };
  const changes = (Object.keys(LABELS) as (keyof Settings)[])
    .map((key) => ({ label: LABELS[key], before: form.base[key], after: mine[key] }))
    .filter(({ before, after }) => !sameJson(before, after));
  const liftsCas = form.base.cas_required && !mine.cas_required;

  const save = async () => {
    const latest = await orElse(readMetadata(path), undefined, "not-found");
    if (latest?.created_time !== metadata.created_time)
      throw new ApiError("invalid", "Someone else renamed, deleted or replaced this secret. Nothing was saved.");
    const theirs = settingsOf(latest);
    const { value, conflict } = merge(
      form.base,
      { ...mine, custom_metadata: fromPairs(LABELS.custom_metadata, form.pairs) },
      theirs,
    );
    const merged = value as Settings;
    if (conflict) {
      setForm(toForm(theirs, merged));
      throw new ApiError(
        "invalid",
        "Someone else changed the same setting. Nothing was saved. The changes above now start from their values; save again to overwrite them.",
      );
    }
    // A patch removes only the keys that it sets to null.
    const removed = Object.fromEntries(patches ? Object.keys(theirs.custom_metadata).map((key) => [key, null]) : []);
    const body = {
      ...merged,
      custom_metadata: { ...removed, ...merged.custom_metadata },
      metadata_cas: latest.current_metadata_version,
    };
    await request(patches ? "PATCH" : "POST", path.api("metadata"), { body, deduplicate: true });
    toast("Saved the metadata");
  };
  const flags = {
    "max-versions": mine.max_versions,
    "delete-version-after": mine.delete_version_after,
    "cas-required": String(mine.cas_required),
    "remove-custom-metadata":
      patches && Object.keys(form.base.custom_metadata).filter((key) => !(key in mine.custom_metadata)),
    "custom-metadata": filled.map((pair) => pair.join("=")),
  };
  return (
    <ConfirmDialog
      title="Edit metadata"
      action={liftsCas ? LIFT_ACTION : "Save"}
      danger={liftsCas}
      command={cli(`kv metadata ${patches ? "patch" : "put"}`, flags, path.full)}
      disabled={changes.length === 0}
      unsaved={changes.length > 0}
      run={save}
      onClose={onClose}
    >
      <PairsField
        label={LABELS.custom_metadata}
        hint="Not secret: anyone who can read the metadata sees it."
        entries={form.pairs}
        onInput={(pairs) => setForm({ ...form, pairs })}
      />
      <TextField
        label={LABELS.max_versions}
        hint="0 uses the mount's setting."
        value={form.max_versions}
        onInput={(value) => setForm({ ...form, max_versions: value })}
      />
      <TextField
        label={LABELS.delete_version_after}
        hint="A duration such as 720h. 0s uses the mount's setting."
        value={form.delete_version_after}
        onInput={(value) => setForm({ ...form, delete_version_after: value })}
      />
      <Checkbox
        label={LABELS.cas_required}
        checked={form.cas_required}
        onChange={(value) => setForm({ ...form, cas_required: value })}
      />
      <Changes title="Your changes" changes={changes} />
      {liftsCas && <LiftedNotice lifted={[{ label: LABELS.cas_required, consequence: CAS_LIFTED }]} />}
    </ConfirmDialog>
  );
}
