// Asks before a sign-out, which erases the unsaved input of every tab.
import { randomId } from "./async";
import { hasHeldDrafts } from "./drafts";
import { DISCARD_CHANGES, hasUnsaved, mayLeave } from "./guard";

/** A new tab sends `isNew`, and the others then report their state. */
interface Message {
  tab: string;
  unsaved: boolean;
  isNew?: boolean;
}

const tab = randomId();
const channel = new BroadcastChannel("tenure.unsaved");
const otherTabs = new Set<string>();

const wouldLose = (): boolean => hasUnsaved.value || hasHeldDrafts.value;

function post(unsaved: boolean, isNew?: boolean): void {
  channel.postMessage({ tab, unsaved, isNew } satisfies Message);
}

channel.onmessage = ({ data }: MessageEvent<Message>) => {
  if (data.unsaved) otherTabs.add(data.tab);
  else otherTabs.delete(data.tab);

  if (data.isNew && wouldLose()) post(true);
};
for (const store of [hasUnsaved, hasHeldDrafts]) store.subscribe(() => post(wouldLose()));
addEventListener("pagehide", () => post(false));
post(false, true);

export function maySignOut(): boolean {
  const question =
    "Another tab has unsaved changes, or a secret that cannot be shown again. Sign out and discard them?";

  return (
    mayLeave() && (!hasHeldDrafts.value || confirm(DISCARD_CHANGES)) && (otherTabs.size === 0 || confirm(question))
  );
}
