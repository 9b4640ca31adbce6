import type { ComponentChildren } from "preact";
import { node } from "../../api/node";
import { session, signOut, signOutNotice } from "../../api/session";
import { Button } from "../../components/controls";
import { Card } from "../../components/page";
import { SnapshotNotice } from "../../components/snapshot-notice";
import { Notice } from "../../components/states";
import { hasHeldDrafts } from "../../lib/drafts";
import { maySignOut } from "../../lib/sign-out";
import { useStore } from "../../lib/store";

/** The frame of the pages that need no token. */
export function EntryFrame({ title, children }: { title: string; children: ComponentChildren }) {
  const { seal, unreachable } = useStore(node);
  const signedIn = useStore(session) !== undefined;
  const notice = useStore(signOutNotice);
  const held = useStore(hasHeldDrafts);
  return (
    <main class="entry">
      <div class="brand">
        <img src="/ui/icon.svg" alt="" width={32} height={32} />
        Tenure
      </div>
      <Card>
        <h1>{title}</h1>
        <SnapshotNotice />
        {unreachable && <Notice tone="warning">This node is not responding.</Notice>}
        {!isSecureContext && (
          <Notice tone="warning">
            This connection has no TLS. Anyone on the network path can read what you enter.
          </Notice>
        )}
        {notice && <Notice>{notice}</Notice>}
        {held && (
          <Notice tone="accent">
            This tab keeps your unsaved changes until{" "}
            {signedIn ? "the node is unsealed" : "you sign in as the same user"}. Do not reload it.
          </Notice>
        )}
        {children}
      </Card>
      {(signedIn || held) && (
        <Button variant="quiet" icon="auth" onClick={() => maySignOut() && signOut()}>
          {held ? "Discard changes and sign out" : "Sign out"}
        </Button>
      )}
      <p class="hint">
        {[seal?.cluster_name, location.host, seal && `version ${seal.tenure_version}`].filter(Boolean).join(" · ")}
      </p>
    </main>
  );
}
