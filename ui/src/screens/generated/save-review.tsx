// Shows a form's changes, and asks before a save loses something, lifts a restriction or can lock users out.
import { Changes } from "../../components/changes";
import { ConfirmDialog } from "../../components/dialog";
import { LIFT_ACTION, LiftedNotice, type LiftedRestriction } from "../../components/lifted-notice";
import { Notice } from "../../components/states";
import type { Enforcement } from "../mfa/coverage";
import { CoverageView, isHarmless, useCoverage } from "../mfa/coverage-view";
import type { Change, Plan } from "./edits";
import { isMasked, label } from "./field-values";
import { type NameOf, withNames } from "./identity-fields";

export function FieldChanges({
  title,
  changes,
  nameOf,
}: {
  title: string;
  changes: readonly Change[];
  nameOf: NameOf;
}) {
  const named = (value: unknown): unknown =>
    Array.isArray(value) ? value.map(named) : typeof value === "string" ? (nameOf(value) ?? value) : value;

  const display = ({ field, before, after }: Change) => ({
    label: label(field.name),
    before: named(before),
    after: named(after),
    secret: isMasked(field),
  });
  return <Changes title={title} changes={changes.map(display)} />;
}

/** What a save would lose. */
export interface Losses extends Pick<Plan, "conflicts" | "erased"> {
  /** The write replaces an object that the token cannot read. */
  blind: boolean;
  lifted: LiftedRestriction[];
  /** The login enforcement that would be stored. Users who are not enrolled would lose their logins. */
  enforcement?: Enforcement;
}

export const hasLosses = ({ conflicts, erased, blind, lifted, enforcement }: Losses) =>
  blind || enforcement !== undefined || conflicts.length + erased.length + lifted.length > 0;

function wording({ conflicts, erased, blind }: Losses): { title: string; action: string } {
  if (blind) return { title: "Replace all settings?", action: "Overwrite" };
  if (conflicts.length > 0) return { title: "Overwrite another change?", action: "Overwrite" };
  if (erased.length > 0) return { title: "Erase a stored value?", action: "Erase and save" };

  return { title: "Lift a restriction?", action: LIFT_ACTION };
}

interface DialogProps {
  losses: Losses;
  nameOf: NameOf;
  command: string;
  run: () => Promise<void>;
  onClose: () => void;
}

export function LossDialog(props: DialogProps) {
  const { losses, nameOf, ...dialog } = props;
  if (losses.enforcement) return <EnforcementDialog {...props} enforcement={losses.enforcement} />;

  return (
    <ConfirmDialog {...dialog} danger {...wording(losses)}>
      <LossList losses={losses} nameOf={nameOf} />
    </ConfirmDialog>
  );
}

function EnforcementDialog({ enforcement, losses, nameOf, ...dialog }: DialogProps & { enforcement: Enforcement }) {
  const coverage = useCoverage(enforcement);
  const isChecking = !coverage.data && !coverage.error;
  const isRisky = !isChecking && !isHarmless(coverage);
  const losesMore = hasLosses({ ...losses, enforcement: undefined });

  return (
    <ConfirmDialog
      {...dialog}
      title="Save the enforcement?"
      action={losesMore ? wording(losses).action : isRisky ? "Save anyway" : "Save enforcement"}
      danger={losesMore || isRisky}
      disabled={isChecking}
      wide
    >
      <LossList losses={losses} nameOf={nameOf} />
      <CoverageView state={coverage} />
    </ConfirmDialog>
  );
}

function LossList({ losses, nameOf }: Pick<DialogProps, "losses" | "nameOf">) {
  const { conflicts, erased, blind, lifted } = losses;

  return (
    <>
      <LiftedNotice lifted={withNames(lifted, nameOf)} />
      {blind && (
        <p>
          Your token cannot read this object. Saving resets every field that you left empty, including any restriction.
        </p>
      )}
      {conflicts.length > 0 && (
        <p>Someone else changed the same {conflicts.length === 1 ? "field" : "fields"} after you opened this form.</p>
      )}
      <FieldChanges title="From their value to yours" changes={conflicts} nameOf={nameOf} />
      {erased.length > 0 && (
        <Notice tone="warning">
          Saving erases <strong>{erased.map(({ name }) => label(name)).join(", ")}</strong>. This write replaces the
          whole object, and the server never returns that value. To keep it, cancel and enter it again.
        </Notice>
      )}
    </>
  );
}
