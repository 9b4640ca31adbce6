// Deletes a policy, which needs no permission to read it.
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { useCan } from "../../api/capabilities";
import { Button } from "../../components/controls";
import { ConfirmDialog } from "../../components/dialog";
import { toast } from "../../components/toast";
import { cli } from "../../lib/command";
import { href, navigate } from "../../lib/router";
import { FIXED_POLICIES, policies, policyPath } from "./model";

/** Renders nothing unless the token may delete the policy. `unread` is set if the policy may not exist. */
export function DeletePolicy({ name, unread }: { name: string; unread?: boolean }): ComponentChildren {
  const can = useCan([policyPath(name)]);
  const [open, setOpen] = useState(false);
  if (FIXED_POLICIES.includes(name) || name === "default" || !can(policyPath(name), "delete")) return null;

  async function run(): Promise<void> {
    await policies.deletePolicy({ name });
    toast(`Deleted ${name}${unread ? ", if it existed" : ""}.`);
    navigate(href("policies"));
  }

  return (
    <>
      <Button icon="trash" onClick={() => setOpen(true)}>
        Delete
      </Button>
      {open && (
        <ConfirmDialog
          title={`Delete ${name}?`}
          action="Delete"
          danger
          command={cli("policy delete", {}, name)}
          run={run}
          onClose={() => setOpen(false)}
        >
          <p>Tokens that have this policy lose its grants at once. Its deny rules also stop applying.</p>
        </ConfirmDialog>
      )}
    </>
  );
}
