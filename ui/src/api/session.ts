// Holds the token, and shares it with the origin's other tabs. It is stored only in each tab's
// sessionStorage, so that a reload keeps it and closing the last tab forgets it.
import { randomId } from "../lib/async";
import { isWithin, pageNamespace, ROOT } from "../lib/namespace";
import { isOidcCallback } from "../lib/pending-login";
import { browserStorage, tabStorage } from "../lib/storage";
import { Store } from "../lib/store";

const TOKEN_KEY = "tenure.token";
const HOME_KEY = "tenure.token-namespace";
/** A random value that each sign-out replaces. It tells a tab that was asleep or unloaded that it missed one. */
const EPOCH_KEY = "tenure.epoch";
/** A random value that each sign-in replaces. A tab with another value holds the token of an earlier sign-in. */
const MARKER_KEY = "tenure.sign-in";

export interface Session {
  /** Distinguishes the sessions of one page. */
  id: number;
  token: string;
  /** The token's namespace. For a token that may not look itself up, the namespace of the sign-in. */
  home: string;
  /** Aborts when the session ends, which cancels its requests and streams. */
  signal: AbortSignal;
}

type Message =
  /** A new tab asks for the session, and the others offer theirs. */
  | { type: "request" }
  | { type: "offer" | "sign-in"; token: string; home?: string; epoch: string; marker: string }
  | { type: "rejected"; token: string }
  | { type: "sign-out"; notice: string };

const channel = new BroadcastChannel("tenure.session");
const post = (message: Message) => channel.postMessage(message);
const currentEpoch = () => browserStorage(EPOCH_KEY) ?? "";
const currentMarker = () => browserStorage(MARKER_KEY) ?? "";

let controller = new AbortController();
let lastId = 0;
let epoch = "";
let marker = currentMarker();
/** Set while the page has its own login to finish. Another tab's session would discard the provider's code. */
let hasOwnLogin = isOidcCallback();

/** The current session. Any cache of server data must subscribe, and empty itself on a change. */
export const session = new Store<Session | undefined>(undefined);

/** Why the last session ended, for the sign-in page. */
export const signOutNotice = new Store("");

/** Counts the times that the user has signed out, in any tab. */
export const signOuts = new Store(0);

/** Returns the namespace that has the token's policies and entity. */
export const homeNamespace = (): string => session.value?.home ?? ROOT;

/**
 * Returns where to query the token's own access, and the prefix of the page's paths there. The `default` policy
 * allows those queries only in the token's namespace.
 */
export function policyScope(): { namespace: string; prefix: string } {
  const namespace = isWithin(pageNamespace, homeNamespace()) ? homeNamespace() : pageNamespace;

  return { namespace, prefix: pageNamespace.slice(namespace.length) };
}

function adopt(token: string, home: string = ROOT): void {
  controller.abort();
  controller = new AbortController();
  epoch = currentEpoch();
  tabStorage(TOKEN_KEY, token);
  tabStorage(HOME_KEY, home);
  tabStorage(EPOCH_KEY, epoch);
  tabStorage(MARKER_KEY, marker);
  hasOwnLogin = false;
  signOutNotice.set("");
  session.set({ id: ++lastId, token, home, signal: controller.signal });
}

/** Starts a session in every tab. */
export function startSession(token: string, home: string): void {
  marker = browserStorage(MARKER_KEY, randomId()) ?? "";
  adopt(token, home);
  post({ type: "sign-in", token, home, epoch, marker });
}

/** Forgets a token that is no longer valid. The shell then unmounts every view, with its dialogs and data. */
export function endSession(notice = ""): void {
  controller.abort();
  tabStorage(TOKEN_KEY, null);
  tabStorage(HOME_KEY, null);
  signOutNotice.set(notice);
  session.set(undefined);
}

function signOutHere(notice = ""): void {
  endSession(notice);
  epoch = currentEpoch();
  signOuts.set(signOuts.value + 1);
}

/** Ends the session in every tab, and erases their drafts. */
export function signOut(notice = ""): void {
  browserStorage(EPOCH_KEY, randomId());
  post({ type: "sign-out", notice });
  signOutHere(notice);
}

function dropToken(token: string): void {
  if (token === session.value?.token)
    endSession("Your token has expired or was revoked, or its entity is disabled. Sign in again.");
}

/** Ends the session in every tab if `token`, which the server rejected, is still its token. */
export function tokenRejected(token: string | undefined): void {
  if (!token || token !== session.value?.token) return;
  post({ type: "rejected", token });
  dropToken(token);
}

function requestSession(): void {
  if (!hasOwnLogin) post({ type: "request" });
}

/** Applies a sign-out or a sign-in that this tab missed. Only a sign-out erases drafts. */
function catchUp(): void {
  if (epoch !== currentEpoch()) signOutHere();
  if (marker === currentMarker()) return;
  marker = currentMarker();
  if (session.value) endSession();
  requestSession();
}

channel.onmessage = ({ data }: MessageEvent<Message>) => {
  if (data.type === "sign-out") return signOutHere(data.notice);
  if (data.type === "rejected") return dropToken(data.token);
  catchUp();
  const token = session.value?.token;
  if (data.type === "request") return token && post({ type: "offer", token, home: homeNamespace(), epoch, marker });
  const wanted = data.type === "sign-in" ? data.token !== token : !token && !hasOwnLogin;
  if (wanted && data.epoch === epoch && data.marker === marker) adopt(data.token, data.home);
};

const stored = tabStorage(TOKEN_KEY);
if (stored && (tabStorage(EPOCH_KEY) ?? "") === currentEpoch() && (tabStorage(MARKER_KEY) ?? "") === marker) {
  adopt(stored, tabStorage(HOME_KEY));
} else {
  signOutHere();
  requestSession();
}

document.addEventListener("visibilitychange", catchUp);
// A sign-in's message can arrive before its marker is visible in this tab.
addEventListener("storage", ({ key }) => key === MARKER_KEY && catchUp());
// A page restored from the back-forward cache may hold secrets of a session that has since ended.
addEventListener("pageshow", (event) => event.persisted && location.reload());
