// Confirms the revocation of an entity's tokens, and then reports the access that remains.
import { useRef, useState } from "preact/hooks";
import { useCan } from "../../api/capabilities";
import { MAYBE_APPLIED } from "../../api/errors";
import { checkToken } from "../../api/grpc";
import { session, signOut } from "../../api/session";
import { tokenInfo } from "../../api/token";
import { Button } from "../../components/controls";
import { ConfirmDialog, Dialog } from "../../components/dialog";
import { Loading, Notice } from "../../components/states";
import { Table } from "../../components/table";
import type { RevokeEntityResponse, TokenSummary } from "../../gen/tenure/v1/token_pb";
import { cli } from "../../lib/command";
import { plural } from "../../lib/format";
import { useLoad } from "../../lib/hooks";
import { href } from "../../lib/router";
import { useStore } from "../../lib/store";
import { Impact } from "../leases/impact";
import { MAX_TOKENS, tokens } from "./model";

const REVOKE_ENTITY_PATH = "auth/token/revoke-entity";
const MAX_ORPHANS_IN_NOTICE = 10;

/** Returns the dry run's first page, with the tokens of all pages. `nextPageToken` is set if there are too many. */
async function preview(entity: string, signal: AbortSignal): Promise<RevokeEntityResponse> {
  const found = await tokens.revokeEntity({ entity, dryRun: true }, { signal });

  while (found.nextPageToken !== "" && found.tokens.length < MAX_TOKENS) {
    const page = await tokens.revokeEntity({ entity, dryRun: true, pageToken: found.nextPageToken }, { signal });
    found.tokens.push(...page.tokens);
    found.nextPageToken = page.nextPageToken;
  }

  return found;
}

function describeLogin({ canLogIn }: RevokeEntityResponse): string {
  return canLogIn
    ? "This person or service can log in again, unless the auth method rejects the login."
    : "This entity is disabled, so it cannot log in again.";
}

function describeOrphans({ orphans, hasMoreOrphans }: RevokeEntityResponse): string {
  const count = `${plural(orphans.length, "orphan token")} that the entity created will stay valid.`;

  if (hasMoreOrphans) return `${count} There may be more: revoke these, and repeat this revocation to list the rest.`;
  return orphans.length > 0 ? count : "No orphan tokens that the entity created were found.";
}

/** Returns the result as text for the sign-in page, because signing out closes the dialog. */
function signOutNotice(result: RevokeEntityResponse): string {
  const listed = result.orphans.slice(0, MAX_ORPHANS_IN_NOTICE);
  const omitted = result.orphans.length - listed.length;
  const dryRun = cli("token revoke", { entity: result.entityIds[0], "dry-run": true });

  return [
    "The entity's tokens were revoked, including yours.",
    describeLogin(result),
    describeOrphans(result),
    ...listed.map((orphan) => `- ${orphan.displayName} (${orphan.accessor})`),
    ...(omitted > 0 ? [`- ${omitted} more; to list them, run ${dryRun}`] : []),
    "Remaining access:",
    ...result.remaining.map((line) => `- ${line}`),
  ].join("\n");
}

function Orphans({ orphans }: { orphans: readonly TokenSummary[] }) {
  if (orphans.length === 0) return null;

  return (
    <div class="impact">
      <Table
        label="Orphan tokens"
        rows={orphans}
        rowKey={(orphan) => orphan.accessor}
        columns={[
          {
            title: "Orphan token",
            cell: (orphan) => <a href={href("tokens", orphan.accessor)}>{orphan.displayName}</a>,
          },
          { title: "Accessor", cell: (orphan) => <code title={orphan.accessor}>{orphan.accessor}</code> },
        ]}
      />
    </div>
  );
}

function RevocationResult({ result, onClose }: { result: RevokeEntityResponse; onClose: () => void }) {
  return (
    <Dialog title={`Revoked the tokens of ${result.entityName || result.entityIds[0]}`} wide onClose={onClose}>
      <p>Their leases are being revoked in the background.</p>
      <Notice tone={result.canLogIn ? "warning" : "neutral"}>{describeLogin(result)}</Notice>
      <p>{describeOrphans(result)}</p>
      <Orphans orphans={result.orphans} />
      <h3>Remaining access</h3>
      <ul class="remaining-access">
        {result.remaining.map((line) => (
          <li key={line}>{line}</li>
        ))}
      </ul>
      <div class="row end">
        <Button variant="primary" onClick={onClose}>
          Done
        </Button>
      </div>
    </Dialog>
  );
}

interface EntityDialogProps {
  id: string;
  name?: string;
  onClose: () => void;
}

function ConfirmRevocation({ id, name, run, onClose }: EntityDialogProps & { run: () => Promise<void> }) {
  const state = useLoad((signal) => preview(id, signal), [id]);
  const found = state.data;
  const complete = found?.nextPageToken === "";

  const own = useStore(tokenInfo);
  const isOwnEntity = (found?.entityIds ?? [id]).some((each) => each === own?.entityId);
  const includesOwn = isOwnEntity || found?.tokens.some((each) => each.accessor === own?.accessor);
  const mayIncludeOwn = !complete || !own || own.batch;

  return (
    <ConfirmDialog
      title={`Revoke the tokens of ${found?.entityName || name || id}?`}
      action="Revoke"
      danger
      wide
      command={cli("token revoke", { entity: id })}
      confirmText="revoke"
      run={run}
      onClose={onClose}
    >
      <p>This revokes all of the entity's tokens, their descendants and their leases, and cannot be undone.</p>
      {includesOwn && <Notice tone="danger">This includes your own token, so you will be signed out.</Notice>}
      {!includesOwn && mayIncludeOwn && <p>If your token is among them, you will be signed out.</p>}
      {!found && !state.error && <Loading label="Loading the preview. You can revoke without waiting" />}
      {state.error && (
        <Notice tone="warning" actions={<Button onClick={state.reload}>Try again</Button>}>
          The preview failed, but you can still revoke. {state.error.message.replace(MAYBE_APPLIED, "")}
        </Notice>
      )}
      {found && (
        <>
          <p>
            It covers {!complete && "at least "}
            <strong>{plural(found.tokens.length, "service token")}</strong>. Batch tokens cannot be listed, but are
            revoked too.
          </p>
          <Impact title="Tokens" names={found.tokens.map((each) => each.displayName)} />
        </>
      )}
    </ConfirmDialog>
  );
}

/** Renders nothing unless the session's token may revoke an entity's tokens. */
export function RevokeEntityButton({ label, onClick }: { label: string; onClick: () => void }) {
  const can = useCan([REVOKE_ENTITY_PATH]);
  const allowed = can(REVOKE_ENTITY_PATH, "update") && can(REVOKE_ENTITY_PATH, "sudo");

  return allowed ? <Button onClick={onClick}>{label}</Button> : null;
}

/** Calls `onDone`, which defaults to `onClose`, when the user closes the result. */
export function RevokeEntity({ id, name, onClose, onDone = onClose }: EntityDialogProps & { onDone?: () => void }) {
  const [result, setResult] = useState<RevokeEntityResponse>();
  // `ConfirmDialog` also calls `onClose` after a success, when the result must stay open.
  const revoked = useRef(false);

  const revoke = async () => {
    const current = session.value;
    const response = await tokens.revokeEntity({ entity: id });

    revoked.current = true;
    setResult(response);

    // The preview may have missed the session's token.
    const isOwnRevoked = current && (await checkToken(current.token)) === "invalid";
    if (isOwnRevoked && (session.value ?? current) === current) signOut(signOutNotice(response));
  };

  if (result) return <RevocationResult result={result} onClose={onDone} />;
  return <ConfirmRevocation id={id} name={name} run={revoke} onClose={() => revoked.current || onClose()} />;
}
