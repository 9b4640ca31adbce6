// Creates or removes an entity's TOTP secret. A new secret exists only in this tab's memory.
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { useCan } from "../../api/capabilities";
import { ApiError } from "../../api/errors";
import { write } from "../../api/http";
import { report } from "../../api/reports";
import { Button, Form, SelectField, TextField } from "../../components/controls";
import { ConfirmDialog, Dialog } from "../../components/dialog";
import { Async, ErrorNotice, Notice } from "../../components/states";
import { toast } from "../../components/toast";
import { CliCommand } from "../../components/values";
import { cli } from "../../lib/command";
import { useUnsavedWarning } from "../../lib/guard";
import { useAction, useLoad } from "../../lib/hooks";
import { href } from "../../lib/router";
import { loadMethods, type MethodOption, METHODS_PATH } from "./methods";
import { type TotpSecret, TotpSecretDialog, useEnrolled } from "./secret";

export const ADMIN_ENROLL_PATH = `${METHODS_PATH}admin-generate`;
const REMOVE_PATH = `${METHODS_PATH}admin-destroy`;
export const SELF_ENROLL_PATH = `${METHODS_PATH}generate`;

interface Entity {
  id: string;
  name: string;
}

const requestBody = (method: string, entity?: Entity): Record<string, string> =>
  entity ? { method_id: method, entity_id: entity.id } : { method_id: method };

const writeCommand = (path: string, body: Record<string, string>): string =>
  cli("write", {}, path, ...Object.entries(body).map(([name, value]) => `${name}=${value}`));

const enrollPath = (entity?: Entity): string => (entity ? ADMIN_ENROLL_PATH : SELF_ENROLL_PATH);

async function enroll(method: string, entity?: Entity): Promise<TotpSecret> {
  // Without a secret, the server's warning would repeat the error below.
  const { data, warnings } = await write<TotpSecret | null>(enrollPath(entity), requestBody(method, entity), {
    quiet: true,
  });
  if (data?.url) {
    report(warnings ?? []);
    return data;
  }

  throw new ApiError(
    "invalid",
    entity
      ? `${entity.name} is already enrolled in this method. To replace the secret, remove it first.`
      : "You are already enrolled in this method. To replace your secret, ask an administrator to remove it first.",
  );
}

interface RemovalProps {
  entity: Entity;
  method: MethodOption;
  onClose: () => void;
}

function RemovalDialog({ entity, method: [id, label], onClose }: RemovalProps): ComponentChildren {
  const body = requestBody(id, entity);

  return (
    <ConfirmDialog
      title={`Remove the MFA secret of ${entity.name}?`}
      action="Remove secret"
      danger
      command={writeCommand(REMOVE_PATH, body)}
      run={() => write(REMOVE_PATH, body).then(() => toast(`${entity.name} now has no MFA secret for ${label}`))}
      onClose={onClose}
    >
      <p>
        The entity's codes for <strong>{label}</strong> stop working. Logins that need this method fail until the entity
        is enrolled again. Existing tokens stay valid.
      </p>
    </ConfirmDialog>
  );
}

interface EnrollmentProps {
  /** By default, the signed-in user. */
  entity?: Entity;
  /** The ID of the method to select first. */
  preferred?: string;
  onClose: () => void;
}

export function EnrollmentDialog({ entity, preferred = "", onClose }: EnrollmentProps): ComponentChildren {
  const path = enrollPath(entity);
  const can = useCan([path, REMOVE_PATH]);
  const methods = useLoad(loadMethods, []);
  const [input, setInput] = useState(preferred);
  const [enrolled, setEnrolled] = useEnrolled();
  const [removing, setRemoving] = useState(false);
  const action = useAction([input]);
  useUnsavedWarning(action.busy, "An MFA secret is being created, and it cannot be shown later. Discard it?");

  const listed = methods.data?.find(([id]) => id === input) ?? methods.data?.[0];
  const method: MethodOption = listed ?? [input.trim(), input.trim()];
  const [methodId] = method;
  const mayEnroll = can(path, "update");

  if (enrolled) return <TotpSecretDialog {...enrolled} onClose={onClose} />;
  if (removing && entity) return <RemovalDialog entity={entity} method={method} onClose={onClose} />;

  const create = async () => setEnrolled({ secret: await enroll(methodId, entity), owner: entity?.name });
  const form = (options: MethodOption[] | null): ComponentChildren => (
    <Form onSubmit={() => mayEnroll && action.run(create)}>
      <p class="muted">Enrollment creates a secret for an authenticator app, and shows it only once.</p>
      {options ? (
        <SelectField label="MFA method" value={methodId} options={options} onInput={setInput} />
      ) : (
        <TextField
          label="MFA method"
          hint="Enter the method's name or ID. Your token cannot list the methods."
          value={input}
          onInput={setInput}
          required
        />
      )}
      {mayEnroll && <CliCommand command={writeCommand(path, requestBody(methodId || "METHOD", entity))} />}
      <ErrorNotice error={action.error} />
      <div class="row end">
        {entity && can(REMOVE_PATH, "update") && (
          <Button icon="trash" disabled={action.busy || methodId === ""} onClick={() => setRemoving(true)}>
            Remove secret
          </Button>
        )}
        {mayEnroll && (
          <Button submit variant="primary" busy={action.busy}>
            Enroll
          </Button>
        )}
      </div>
    </Form>
  );

  return (
    <Dialog title={entity ? `MFA for ${entity.name}` : "Set up MFA"} busy={action.busy} onClose={onClose}>
      <Async state={methods}>
        {(options) =>
          options?.length === 0 ? (
            <Notice>
              There are no MFA methods yet. Create one on the <a href={href("mfa", "", { tab: "methods" })}>MFA page</a>
              .
            </Notice>
          ) : (
            form(options)
          )
        }
      </Async>
    </Dialog>
  );
}

/** Renders nothing unless the token may enroll other entities or remove their secrets. */
export function ManageMfaButton({ onClick }: { onClick: () => void }): ComponentChildren {
  const paths = [ADMIN_ENROLL_PATH, REMOVE_PATH];
  const can = useCan(paths);

  return paths.some((path) => can(path, "update")) && <Button onClick={onClick}>Manage MFA</Button>;
}
