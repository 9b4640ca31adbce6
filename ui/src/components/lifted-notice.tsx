// Warns that a save lifts restrictions.
import { Notice } from "./states";

export interface LiftedRestriction {
  label: string;
  consequence: string;
}

export const LIFT_ACTION = "Lift and save";

export function LiftedNotice({ lifted }: { lifted: readonly LiftedRestriction[] }) {
  if (lifted.length === 0) return null;

  return (
    <Notice tone="warning">
      <p>This change lifts {lifted.length === 1 ? "a restriction" : "restrictions"}.</p>
      {lifted.map(({ label, consequence }) => (
        <p key={label}>
          <strong>{label}:</strong> {consequence}
        </p>
      ))}
    </Notice>
  );
}
