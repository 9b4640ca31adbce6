import type { ComponentChildren } from "preact";
import { node } from "../../api/node";
import { endSession, session } from "../../api/session";
import { Button } from "../../components/controls";
import { Card } from "../../components/page";
import { Notice } from "../../components/states";
import { useStore } from "../../lib/store";

/** The frame of the pages that need no token. */
export function EntryFrame({ title, children }: { title: string; children: ComponentChildren }) {
  const { seal, unreachable } = useStore(node);
  return (
    <main class="entry">
      <div class="brand">
        <img src="/ui/icon.svg" alt="" width={32} height={32} />
        Tenure
      </div>
      <Card>
        <h1>{title}</h1>
        {unreachable && <Notice tone="warning">This node is not responding.</Notice>}
        {!isSecureContext && (
          <Notice tone="warning">
            This connection has no TLS. Anyone on the network path can read what you enter.
          </Notice>
        )}
        {children}
      </Card>
      {useStore(session) && (
        <Button variant="quiet" icon="auth" onClick={() => endSession()}>
          Sign out
        </Button>
      )}
      <p class="hint">
        {[seal?.cluster_name, location.host, seal && `version ${seal.tenure_version}`].filter(Boolean).join(" · ")}
      </p>
    </main>
  );
}
