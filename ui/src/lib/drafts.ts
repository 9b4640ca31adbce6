// Keeps unsaved input and shown-once results through a seal or a new login. A draft is only ever in this tab's memory.
// It returns only to the session or the entity that wrote it, and signing out or switching namespaces erases it.
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { node } from "../api/node";
import { session, signOuts } from "../api/session";
import { lookUpEntity, tokenInfo } from "../api/token";
import { backoffMilliseconds, sleep } from "./async";
import { switchingTo } from "./router";
import { Store } from "./store";

/** `held` is set while a draft waits for its form: after a seal, the end of the session, or `handOver`. */
const drafts = new Map<string, { value: unknown; held: boolean }>();
/** The entity that wrote the drafts. Empty if it is unknown, or the token has none. */
let author = "";

/** Whether drafts are waiting for their forms to return. */
export const hasHeldDrafts = new Store(false);
/** True until it is known whether a new session may have the drafts. No form may open meanwhile. */
export const checkingAuthor = new Store(false);

const publish = () => hasHeldDrafts.set([...drafts.values()].some(({ held }) => held));

function erase(): void {
  drafts.clear();
  author = "";
  publish();
}

async function checkAuthor(): Promise<void> {
  const current = session.value;
  if (!current && author !== "") return;
  if (drafts.size === 0 || author === "") {
    erase();
    return checkingAuthor.set(false);
  }
  checkingAuthor.set(true);
  let entity: string | undefined;
  // A failed lookup does not identify the session, so the drafts wait for a response.
  for (let attempt = 0; entity === undefined; attempt++) {
    entity = await lookUpEntity().catch(() => undefined);
    if (entity === undefined) await sleep(backoffMilliseconds(attempt), current?.signal);
    if (session.value !== current) return;
  }
  if (entity !== author) erase();
  checkingAuthor.set(false);
}

signOuts.subscribe(erase);
switchingTo.subscribe(erase);
session.subscribe(() => void checkAuthor());
tokenInfo.subscribe(() => {
  if (tokenInfo.value && !checkingAuthor.value) author = tokenInfo.value.entityId;
});
addEventListener("beforeunload", (event) => hasHeldDrafts.value && event.preventDefault());

/** Gives input to the form with this key, which the caller opens next. */
export function handOver(key: string, value: unknown): void {
  drafts.set(key, { value, held: true });
  publish();
}

/** Like `useState`, for input that must outlast a seal or the session. `key` names the form and its object. */
export function useDraft<T>(key: string, initial: () => T): [T, (value: T) => void] {
  const [value, setValue] = useState(() => {
    const waiting = drafts.get(key);
    return waiting?.held ? (waiting.value as T) : initial();
  });
  const owner = useRef(session.value);
  useLayoutEffect(() => {
    const restored = drafts.get(key);
    if (restored) drafts.set(key, { value: restored.value, held: false });
    publish();
    return () => {
      const draft = drafts.get(key);
      const { seal } = node.value;
      if (draft && (session.value !== owner.current || seal?.sealed || seal?.initialized === false)) draft.held = true;
      else drafts.delete(key);
      owner.current = undefined;
      publish();
    };
  }, []);
  const set = (changed: T) => {
    // A request can finish after its form has closed.
    if (!owner.current || owner.current !== session.value) return;
    if (changed === undefined) drafts.delete(key);
    else drafts.set(key, { value: changed, held: false });
    setValue(changed);
  };
  return [value, set];
}
