// Looks up a pasted token or accessor. The token is sent in a request body, and never enters a URL.
import { useEffect, useState } from "preact/hooks";
import { useCan } from "../../api/capabilities";
import { observeClock } from "../../api/clock";
import { Button, Form, TextField } from "../../components/controls";
import { Dialog } from "../../components/dialog";
import { ErrorNotice } from "../../components/states";
import { CliCommand } from "../../components/values";
import type { TokenInfo } from "../../gen/tenure/v1/token_pb";
import { cli } from "../../lib/command";
import { useAction, useResult } from "../../lib/hooks";
import { href } from "../../lib/router";
import { TokenFacts } from "./facts";
import { tokens } from "./model";
import { findPasted } from "./pasted";

const LOOKUP_PATH = "auth/token/lookup";
const LOOKUP_PATHS = [LOOKUP_PATH, "auth/token/lookup-accessor"];

function LookUpDialog({ initial, onClose }: { initial: string; onClose: () => void }) {
  const [text, setText] = useState(initial);
  const [found, setFound] = useResult<TokenInfo>([text]);
  const action = useAction([text]);
  const lookUp = async () => {
    const { token } = await findPasted<{ token?: TokenInfo }>(text, ({ kind, value }) =>
      kind === "token" ? tokens.lookupToken({ token: value }) : tokens.lookupAccessor({ accessor: value }),
    );

    observeClock(token ? [token] : []);
    setFound(token);
  };
  useEffect(() => void (initial && action.run(lookUp)), []);
  if (found) {
    return (
      <Dialog key="found" wide title={found.displayName} onClose={onClose}>
        <TokenFacts token={found} linked={false} />
        <div class="row end">
          {found.accessor ? (
            <Button variant="primary" href={href("tokens", found.accessor)}>
              Open token
            </Button>
          ) : (
            <span class="hint">A batch token is not stored, and cannot be revoked by itself.</span>
          )}
        </div>
      </Dialog>
    );
  }
  return (
    <Dialog title="Look up a token" onClose={onClose}>
      <Form onSubmit={() => action.run(lookUp)}>
        <TextField
          label="Token"
          hint="Paste a token or its accessor. A lookup does not count as one of the token's uses."
          value={text}
          onInput={setText}
          secret
          required
          autofocus
        />
        <CliCommand command={cli("write", {}, LOOKUP_PATH, "token=@token.txt")} />
        <ErrorNotice error={action.error} />
        <div class="row end">
          <Button submit variant="primary" busy={action.busy}>
            Look up
          </Button>
        </div>
      </Form>
    </Dialog>
  );
}

/** With `token`, the button looks that text up at once. */
export function LookUpButton({ token = "" }: { token?: string }) {
  const [open, setOpen] = useState(false);
  const can = useCan(LOOKUP_PATHS);
  if (!LOOKUP_PATHS.some((path) => can(path, "update"))) return null;

  return (
    <>
      <Button icon="search" onClick={() => setOpen(true)}>
        {token ? "Look it up as a token" : "Look up token"}
      </Button>
      {open && <LookUpDialog initial={token} onClose={() => setOpen(false)} />}
    </>
  );
}
