// Modal dialogs. Render one to open it; it closes with the view that owns it.
import type { ComponentChildren } from "preact";
import { useId, useLayoutEffect, useRef, useState } from "preact/hooks";
import { useAction } from "../lib/hooks";
import { Button, Form, TextField } from "./controls";
import { ErrorNotice } from "./states";
import { CliCommand } from "./values";

interface DialogProps {
  title: string;
  onClose: () => void;
  wide?: boolean;
  children?: ComponentChildren;
}

export function Dialog({ title, onClose, wide, children }: DialogProps) {
  const dialog = useRef<HTMLDialogElement>(null);
  const id = useId();
  useLayoutEffect(() => {
    const element = dialog.current;
    const opener = document.activeElement;
    element?.showModal();
    return () => {
      element?.close();
      if (opener instanceof HTMLElement) opener.focus();
    };
  }, []);
  // Only the owner closes the dialog, by removing it. Browsers let a second Escape override that.
  const cancel = (event: Event) => {
    event.preventDefault();
    onClose();
  };
  const reopen = () => dialog.current?.isConnected && dialog.current.showModal();
  return (
    <dialog ref={dialog} class={wide ? "wide" : ""} aria-labelledby={id} onCancel={cancel} onClose={reopen}>
      <header>
        <h2 id={id}>{title}</h2>
        <Button variant="quiet" icon="close" label="Close" onClick={onClose} />
      </header>
      <div class="stack">{children}</div>
    </dialog>
  );
}

interface ConfirmProps extends DialogProps {
  /** The label of the confirming button. */
  action: string;
  danger?: boolean;
  command: string;
  /** Text that the user must type, for an action that cannot be undone. */
  confirmText?: string;
  disabled?: boolean;
  /** The dialog closes when this succeeds, and shows the error when it fails. */
  run: () => Promise<unknown>;
}

/** Confirms an action and shows its CLI command. The children may include form fields. A sent request cannot be canceled. */
export function ConfirmDialog({
  action,
  danger,
  command,
  confirmText,
  disabled,
  run,
  children,
  ...dialog
}: ConfirmProps) {
  const [typed, setTyped] = useState("");
  const task = useAction();
  const blocked = disabled || (confirmText !== undefined && typed !== confirmText);
  return (
    <Dialog {...dialog} onClose={() => task.busy || dialog.onClose()}>
      <Form onSubmit={() => blocked || task.run(() => run().then(dialog.onClose))}>
        {children}
        {confirmText !== undefined && (
          <TextField label={`Type ${confirmText} to confirm`} value={typed} onInput={setTyped} autofocus />
        )}
        <CliCommand command={command} />
        <ErrorNotice error={task.error} />
        <div class="row end">
          <Button disabled={task.busy} onClick={dialog.onClose}>
            Cancel
          </Button>
          <Button submit variant={danger ? "danger" : "primary"} busy={task.busy} disabled={blocked}>
            {action}
          </Button>
        </div>
      </Form>
    </Dialog>
  );
}
