// Creates a token, and shows it once.
import { useMemo, useState } from "preact/hooks";
import { useCan } from "../../api/capabilities";
import { type Envelope, write } from "../../api/http";
import { homeNamespace } from "../../api/session";
import { Button, Checkbox, Form, TextField } from "../../components/controls";
import { Dialog } from "../../components/dialog";
import { ErrorNotice, Notice } from "../../components/states";
import { CliCommand, Facts, SecretValue } from "../../components/values";
import { cli, quote } from "../../lib/command";
import { useDraft } from "../../lib/drafts";
import { useAction } from "../../lib/hooks";
import { pageNamespace } from "../../lib/namespace";
import { splitNames } from "../policies/model";

export const CREATE_PATH = "auth/token/create";
const ORPHAN_PATH = "auth/token/create-orphan";

export function CreateToken({ onClose, onCreated }: { onClose: () => void; onCreated: () => void }) {
  const can = useCan([ORPHAN_PATH]);
  const task = useAction();
  const [form, setForm] = useDraft("new token", () => ({ name: "", policies: "", ttl: "1h", orphan: false }));
  const [created, setCreated] = useState<Envelope>();
  const policies = useMemo(() => splitNames(form.policies), [form.policies]);
  const create = async () => {
    setCreated(
      await write(form.orphan ? ORPHAN_PATH : CREATE_PATH, { display_name: form.name, policies, ttl: form.ttl.trim() }),
    );
    onCreated();
  };
  if (created?.auth) {
    return (
      <Dialog key="created" title="Token created" onClose={onClose}>
        <p>Copy the token now. It cannot be shown again.</p>
        <Facts
          facts={[
            ["Token", <SecretValue name="token" value={created.auth.client_token} />],
            ["Accessor", <code>{String(created.auth.accessor)}</code>],
          ]}
        />
        {created.warnings?.map((warning) => (
          <Notice key={warning} tone="warning">
            {warning}
          </Notice>
        ))}
        <div class="row end">
          <Button variant="primary" onClick={onClose}>
            Done
          </Button>
        </div>
      </Dialog>
    );
  }
  // The token is shown only once, so the dialog must outlast the request.
  const cancel = () => task.busy || onClose();
  const command = cli("token create", { "display-name": form.name, ttl: form.ttl.trim(), orphan: form.orphan });
  return (
    <Dialog title="Create a token" onClose={cancel}>
      <Form onSubmit={() => task.run(create)}>
        <TextField label="Name" value={form.name} onInput={(name) => setForm({ ...form, name })} autofocus />
        <TextField
          label="Policies"
          hint={`Separated by commas. ${homeNamespace() === pageNamespace ? "If empty, the token gets your token's policies." : "The token inherits none of your policies, because they belong to another namespace."}`}
          value={form.policies}
          onInput={(value) => setForm({ ...form, policies: value })}
        />
        <TextField
          label="TTL"
          hint="Such as 20m, 8h or 30d. If empty, the server's default applies."
          value={form.ttl}
          onInput={(ttl) => setForm({ ...form, ttl })}
        />
        {can(ORPHAN_PATH, "update") && (
          <Checkbox
            label="Orphan"
            hint="Otherwise the token is valid only as long as yours is."
            checked={form.orphan}
            onChange={(orphan) => setForm({ ...form, orphan })}
          />
        )}
        <CliCommand command={[command, ...policies.map((name) => `-policy=${quote(name)}`)].join(" ")} />
        <ErrorNotice error={task.error} />
        <div class="row end">
          <Button onClick={cancel}>Cancel</Button>
          <Button submit variant="primary" busy={task.busy}>
            Create
          </Button>
        </div>
      </Form>
    </Dialog>
  );
}
