// Asks before a sign-out, which erases the unsaved input of every tab.
import { randomId } from "../lib/async";
import { hasUnsaved, mayLeave } from "../lib/guard";

/** A new tab sends `isNew`, and the others then report their state. */
interface Message {
  tab: string;
  unsaved: boolean;
  isNew?: boolean;
}

const tab = randomId();
const channel = new BroadcastChannel("tenure.unsaved");
const otherTabs = new Set<string>();

function post(unsaved: boolean, isNew?: boolean): void {
  channel.postMessage({ tab, unsaved, isNew } satisfies Message);
}

channel.onmessage = ({ data }: MessageEvent<Message>) => {
  if (data.unsaved) otherTabs.add(data.tab);
  else otherTabs.delete(data.tab);

  if (data.isNew && hasUnsaved.value) post(true);
};
hasUnsaved.subscribe(() => post(hasUnsaved.value));
addEventListener("pagehide", () => post(false));
post(false, true);

export function maySignOut(): boolean {
  const question =
    "Another tab has unsaved changes, or a secret that cannot be shown again. Sign out and discard them?";

  return mayLeave() && (otherTabs.size === 0 || confirm(question));
}
