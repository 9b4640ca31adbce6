// What a node shows until it is initialized and unsealed.
import { useState } from "preact/hooks";
import { write } from "../../api/http";
import { refreshNode, type SealStatus } from "../../api/node";
import { Button, Form, TextField } from "../../components/controls";
import { ErrorNotice, Notice } from "../../components/states";
import { CliCommand } from "../../components/values";
import { cli } from "../../lib/command";
import { useAction } from "../../lib/hooks";
import { ROOT } from "../../lib/namespace";
import { EntryFrame } from "./frame";

function UnsealForm({ seal }: { seal: SealStatus }) {
  const [share, setShare] = useState("");
  const action = useAction();
  const submit = (body: object) =>
    action.run(async () => {
      setShare("");
      await write("sys/unseal", body, { token: "", namespace: ROOT }).finally(refreshNode);
    });
  return (
    <Form onSubmit={() => submit({ key: share.trim(), migrate: seal.migration })}>
      {seal.migration && (
        <Notice tone="warning">
          This node is configured to migrate to another seal. Submitting a key share authorizes that migration.
        </Notice>
      )}
      <div class="field" role="status">
        {seal.t > 0 && <progress max={seal.t} value={seal.progress} aria-label="Key shares submitted" />}
        <span class="hint">{seal.t > 0 ? `${seal.progress} of ${seal.t}` : seal.progress} key shares submitted</span>
      </div>
      <TextField label="Key share" value={share} onInput={setShare} secret required autofocus />
      <ErrorNotice error={action.error} />
      <div class="row">
        <Button submit variant="primary" busy={action.busy}>
          Submit share
        </Button>
        {seal.progress > 0 && <Button onClick={() => submit({ reset: true })}>Start over</Button>}
      </div>
      <CliCommand
        command={cli("operator unseal", { namespace: ROOT, address: location.origin, migrate: seal.migration })}
      />
    </Form>
  );
}

export function Sealed({ seal }: { seal: SealStatus }) {
  const address = location.origin;
  const automatic = seal.type !== "shamir";
  if (!seal.initialized) {
    return (
      <EntryFrame title="This node is not initialized">
        <p>
          To start a new cluster, initialize exactly one node. The command prints the key shares and the root token only
          once.
        </p>
        <CliCommand label="Start a new cluster" command={cli("operator init", { namespace: ROOT, address })} />
        <p>
          To add this node to a cluster, configure <code>retry_join</code>.{" "}
          {automatic
            ? "It then joins and unseals by itself."
            : "Then submit the cluster's key shares, which authorize the join."}
        </p>
        {!automatic && (
          <details>
            <summary>Submit key shares to join</summary>
            <UnsealForm seal={seal} />
          </details>
        )}
      </EntryFrame>
    );
  }
  return (
    <EntryFrame title="This node is sealed">
      {automatic && !seal.migration ? (
        <>
          <p>
            It unseals by itself with its <code>{seal.type}</code> seal. If it stays sealed, check its log, and that it
            can reach the seal's key.
          </p>
          <CliCommand label="Show the node's problems" command={cli("status", { namespace: ROOT, address })} />
        </>
      ) : (
        <>
          <p class="muted">It serves no requests until enough key holders have each submitted a share to it.</p>
          <UnsealForm seal={seal} />
        </>
      )}
    </EntryFrame>
  );
}
