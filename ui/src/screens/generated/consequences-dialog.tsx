// Confirms an operation of a generated form, with its summary and its consequences.
import { ConfirmDialog } from "../../components/dialog";
import { Help } from "../../components/help";
import { LiftedNotice } from "../../components/lifted-notice";
import type { Backend } from "./backend";
import type { Consequences } from "./consequences";
import { liftedByReset } from "./edits";
import type { Operation } from "./openapi";

interface Props {
  backend: Backend;
  operation: Operation;
  consequences: Consequences;
  title: string;
  action: string;
  danger?: boolean;
  /** Says that the operation cannot be undone. */
  final?: boolean;
  command: string;
  run: () => Promise<void>;
  onClose: () => void;
}

export function ConsequencesDialog({ backend, operation, consequences, final, ...dialog }: Props) {
  const { notes, confirmText } = consequences;

  return (
    <ConfirmDialog {...dialog} danger={dialog.danger || confirmText !== undefined} confirmText={confirmText}>
      {dialog.danger && (
        <p>
          <Help text={operation.summary} /> {(final || confirmText !== undefined) && "This cannot be undone."}
        </p>
      )}
      {notes.map((note) => (
        <p key={note}>{note}</p>
      ))}
      {operation.method === "DELETE" && !final && (
        <LiftedNotice lifted={liftedByReset(backend.find("POST", operation.shape))} />
      )}
    </ConfirmDialog>
  );
}
