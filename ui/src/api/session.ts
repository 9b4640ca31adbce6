// Holds the token. It is stored only in this tab's sessionStorage, so that a reload keeps it.
import { Store } from "../lib/store";

const STORAGE_KEY = "tenure.token";

export interface Session {
  token: string;
  /** Aborts when the session ends, which cancels its requests and streams. */
  signal: AbortSignal;
}

let controller = new AbortController();

/** Reads, writes or with null deletes an item. Browsers can disable storage, which only costs a sign-in. */
export function tabStorage(key: string, value?: string | null): string | undefined {
  try {
    if (value === null) sessionStorage.removeItem(key);
    else if (value !== undefined) sessionStorage.setItem(key, value);
    return sessionStorage.getItem(key) ?? undefined;
  } catch {
    return undefined;
  }
}

const stored = tabStorage(STORAGE_KEY);

/** The current session. Any cache of server data must subscribe, and empty itself on a change. */
export const session = new Store<Session | undefined>(
  stored ? { token: stored, signal: controller.signal } : undefined,
);

/** Why the last session ended, for the sign-in page. */
export const signOutNotice = new Store("");

export function startSession(token: string): void {
  controller.abort();
  controller = new AbortController();
  tabStorage(STORAGE_KEY, token);
  signOutNotice.set("");
  session.set({ token, signal: controller.signal });
}

/** Forgets the token. The shell then unmounts every view, with its dialogs and data. */
export function endSession(notice = ""): void {
  controller.abort();
  tabStorage(STORAGE_KEY, null);
  signOutNotice.set(notice);
  session.set(undefined);
}

/** Ends the session if `token`, which the server rejected, is still its token. */
export function tokenRejected(token: string | undefined): void {
  if (token && token === session.value?.token) endSession("Your token has expired or was revoked. Sign in again.");
}

// A page restored from the back-forward cache may hold secrets of a session that has since ended.
addEventListener("pageshow", (event) => event.persisted && location.reload());
