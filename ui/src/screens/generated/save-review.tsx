// Shows a form's changes, and asks before a save loses something.
import { Changes } from "../../components/changes";
import { ConfirmDialog } from "../../components/dialog";
import { Notice } from "../../components/states";
import type { Change, Plan } from "./edits";
import { isMasked, label } from "./field-values";

export function FieldChanges({ title, changes }: { title: string; changes: readonly Change[] }) {
  const display = ({ field, before, after }: Change) => ({
    label: label(field.name),
    before,
    after,
    secret: isMasked(field),
  });
  return <Changes title={title} changes={changes.map(display)} />;
}

/** What a save would lose. */
export interface Losses extends Pick<Plan, "conflicts" | "erased"> {
  /** The write replaces an object that the token cannot read. */
  blind: boolean;
}

export const hasLosses = ({ conflicts, erased, blind }: Losses) => blind || conflicts.length + erased.length > 0;

export function LossDialog({
  losses: { conflicts, erased, blind },
  ...dialog
}: {
  losses: Losses;
  command: string;
  run: () => Promise<void>;
  onClose: () => void;
}) {
  const overwrites = blind || conflicts.length > 0;
  return (
    <ConfirmDialog
      {...dialog}
      danger
      title={blind ? "Replace all settings?" : overwrites ? "Overwrite another change?" : "Erase a stored value?"}
      action={overwrites ? "Overwrite" : "Erase and save"}
    >
      {blind && <p>Your token cannot read this object. Saving resets every field that you left empty.</p>}
      {conflicts.length > 0 && (
        <p>Someone else changed the same {conflicts.length === 1 ? "field" : "fields"} after you opened this form.</p>
      )}
      <FieldChanges title="From their value to yours" changes={conflicts} />
      {erased.length > 0 && (
        <Notice tone="warning">
          Saving erases <strong>{erased.map(({ name }) => label(name)).join(", ")}</strong>. This write replaces the
          whole object, and the server never returns that value. To keep it, cancel and enter it again.
        </Notice>
      )}
    </ConfirmDialog>
  );
}
