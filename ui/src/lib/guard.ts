// Asks before unsaved input or a result that is shown only once is lost.
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { Store } from "./store";

export const DISCARD_CHANGES = "Discard your unsaved changes?";

/** What leaving the view would lose. An entry has a question if it cannot be entered again. */
const entries = new Set<{ current: string | undefined }>();

/** Whether leaving the view would lose anything. */
export const hasUnsaved = new Store(false);

/** While `active` is true, asks before a link, the back button, a reload or a sign-out leaves the view. */
export function useUnsavedWarning(active: boolean, question?: string): void {
  const entry = useRef(question);
  entry.current = question;

  useLayoutEffect(() => {
    if (!active) return;
    entries.add(entry);
    hasUnsaved.set(true);

    return () => {
      entries.delete(entry);
      // Another warning can take over in the same render.
      queueMicrotask(() => hasUnsaved.set(entries.size > 0));
    };
  }, [active]);
}

/** Asks before something is lost that cannot be entered again, such as an issued private key. */
export function mayLose(): boolean {
  return [...entries].every(({ current }) => current === undefined || confirm(current));
}

/** Asks before anything in the view is lost. */
export function mayLeave(): boolean {
  return mayLose() && ([...entries].every(({ current }) => current !== undefined) || confirm(DISCARD_CHANGES));
}

/** Lets the page unload without another question. */
export function releaseGuard(): void {
  entries.clear();
  hasUnsaved.set(false);
}

addEventListener("beforeunload", (event) => entries.size > 0 && event.preventDefault());

const copyListeners = new Set<(text: string) => void>();

/** Records that the user has copied or downloaded a text. */
export function noteCopied(text: string): void {
  for (const listener of copyListeners) listener(text);
}

addEventListener("copy", () => noteCopied(String(getSelection())));

/**
 * Returns whether any of the secrets has not been copied or downloaded yet. An inner list has the encodings of one
 * secret, of which one is enough.
 */
export function useUncopied(secrets: readonly (string | readonly string[])[]): boolean {
  const [taken, setTaken] = useState<string[]>([]);

  useLayoutEffect(() => {
    const take = (text: string): void => {
      const found = secrets.flat().filter((secret) => text.includes(secret.trim()));
      if (found.length > 0) setTaken((earlier) => [...earlier, ...found]);
    };
    copyListeners.add(take);

    return () => void copyListeners.delete(take);
  });

  return secrets.some((encodings) => ![encodings].flat().some((secret) => taken.includes(secret)));
}
