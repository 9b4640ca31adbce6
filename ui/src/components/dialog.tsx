// Modal dialogs. Render one to open it; it closes with the view that owns it.
import { type ComponentChildren, createContext } from "preact";
import { useContext, useId, useLayoutEffect, useRef, useState } from "preact/hooks";
import { DISCARD_CHANGES, useUnsavedWarning } from "../lib/guard";
import { useAction } from "../lib/hooks";
import { Button, Form, TextField } from "./controls";
import { Reports } from "./reports";
import { ErrorNotice } from "./states";
import { CliCommand } from "./values";

interface DialogProps {
  title: string;
  onClose: () => void;
  wide?: boolean;
  /** Asks before the dialog closes or its view is left: true for unsaved input, or the question for a secret. */
  unsaved?: boolean | string;
  /** Keeps the dialog open while its request is in progress. */
  busy?: boolean;
  children?: ComponentChildren;
}

const Closing = createContext({ close: (): void => undefined, busy: false });

/** Closes the dialog around it, as Escape does. */
export function CloseButton({ primary, children }: { primary?: boolean; children: ComponentChildren }) {
  const { close, busy } = useContext(Closing);
  return (
    <Button variant={primary ? "primary" : undefined} disabled={busy} onClick={close}>
      {children}
    </Button>
  );
}

export function Dialog({ title, onClose, wide, unsaved, busy = false, children }: DialogProps) {
  const question = typeof unsaved === "string" ? unsaved : undefined;
  useUnsavedWarning(Boolean(unsaved), question);
  const close = () => void (busy || (unsaved && !confirm(question ?? DISCARD_CHANGES)) || onClose());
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
    close();
  };
  const reopen = () => dialog.current?.isConnected && dialog.current.showModal();
  return (
    <dialog ref={dialog} class={wide ? "wide" : ""} aria-labelledby={id} onCancel={cancel} onClose={reopen}>
      <header>
        <h2 id={id}>{title}</h2>
        <Button variant="quiet" icon="close" label="Close" onClick={close} />
      </header>
      <div class="stack">
        <Reports onlyNew />
        <Closing.Provider value={{ close, busy }}>{children}</Closing.Provider>
      </div>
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
    <Dialog {...dialog} busy={task.busy}>
      <Form onSubmit={() => blocked || task.run(() => run().then(dialog.onClose))}>
        {children}
        {confirmText !== undefined && (
          <TextField label={`Type ${confirmText} to confirm`} value={typed} onInput={setTyped} autofocus />
        )}
        <CliCommand command={command} />
        <ErrorNotice error={task.error} />
        <div class="row end">
          <CloseButton>Cancel</CloseButton>
          <Button submit variant={danger ? "danger" : "primary"} busy={task.busy} disabled={blocked}>
            {action}
          </Button>
        </div>
      </Form>
    </Dialog>
  );
}
