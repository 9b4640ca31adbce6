// Confirms the revocation of an entity's tokens, and then reports the access that remains.
import { useRef, useState } from "preact/hooks";
import { useCan } from "../../api/capabilities";
import { ApiError, MAYBE_APPLIED, toApiError } from "../../api/errors";
import { checkToken } from "../../api/grpc";
import { write } from "../../api/http";
import { personName } from "../../api/identities";
import { session, signOut } from "../../api/session";
import { tokenInfo } from "../../api/token";
import { Button } from "../../components/controls";
import { ConfirmDialog, Dialog } from "../../components/dialog";
import { Help } from "../../components/help";
import { IdentityList, useIdentityNames, useLoadedNames } from "../../components/identities";
import { Loading, Notice } from "../../components/states";
import { Table } from "../../components/table";
import type { RevokeEntityResponse, TokenSummary } from "../../gen/tenure/v1/token_pb";
import { cli } from "../../lib/command";
import { plural } from "../../lib/format";
import { useLoad } from "../../lib/hooks";
import { href } from "../../lib/router";
import { maySignOut } from "../../lib/sign-out";
import { useStore } from "../../lib/store";
import { Count, Impact } from "../leases/impact";
import { MAX_TOKENS, tokens } from "./model";
import { Namesakes } from "./namesakes";

const REVOKE_ENTITY_PATH = "auth/token/revoke-entity";
const MAX_ORPHANS_IN_NOTICE = 10;
/** The server's advice that the Disable button replaces. */
const DISABLE_ADVICE = /; to prevent that, run `.*/;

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
    ...result.remaining.map((line) => `- ${line.replaceAll("`", "")}`),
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

/** Lists the other entities that had one of the person's logins, or have the person's name. */
function RelatedEntities({ response, isPreview }: { response: RevokeEntityResponse; isPreview?: boolean }) {
  const names = useIdentityNames().entity;
  const lists = [
    [`Earlier entities whose tokens ${isPreview ? "are" : "were"} also revoked`, response.earlierEntityIds],
    ["Related entities that keep their tokens", response.remainingEntityIds],
  ] as const;

  return (
    <>
      {lists.map(
        ([title, ids]) =>
          ids.length > 0 && (
            <section key={title} aria-label={title}>
              <h3>{title}</h3>
              <IdentityList label={title} ids={ids} names={names} />
            </section>
          ),
      )}
      <Namesakes namesakes={response.namesakes} />
    </>
  );
}

interface ResultProps {
  result: RevokeEntityResponse;
  name: string;
  revoke: () => Promise<void>;
  onClose: () => void;
}

/** The second revocation covers the logins since the first, whose tokens would work again if the entity were enabled. */
async function disableAndRevoke(path: string, revoke: () => Promise<void>): Promise<void> {
  await write(path, { disabled: true }, { idempotent: true });

  try {
    await revoke();
  } catch (cause) {
    const { kind, message } = toApiError(cause);
    throw new ApiError(kind, `The entity is disabled, but revoking its tokens again failed: ${message}`);
  }
}

function RevocationResult({ result, name, revoke, onClose }: ResultProps) {
  const [id = ""] = result.entityIds;
  const path = `identity/entity/id/${id}`;
  const can = useCan([path]);
  const mayDisable = result.canLogIn && result.entityName !== "" && can(path, "update");
  const [disabling, setDisabling] = useState(false);

  if (disabling)
    return (
      <ConfirmDialog
        title={`Disable ${name}?`}
        action="Disable"
        danger
        command={`${cli("write", {}, path, "disabled=true")} && ${cli("token revoke", { entity: id })}`}
        run={() => disableAndRevoke(path, revoke)}
        onClose={() => setDisabling(false)}
      >
        <p>
          The entity cannot log in until you enable it again. Any tokens that it got since the revocation are revoked
          too.
        </p>
      </ConfirmDialog>
    );

  return (
    <Dialog title={`Revoked the tokens of ${name}`} wide onClose={onClose}>
      <p>Their leases are being revoked in the background.</p>
      <Notice
        tone={result.canLogIn ? "warning" : "neutral"}
        actions={mayDisable && <Button onClick={() => setDisabling(true)}>Disable</Button>}
      >
        {describeLogin(result)}
      </Notice>
      <RelatedEntities response={result} />
      <p>{describeOrphans(result)}</p>
      <Orphans orphans={result.orphans} />
      <h3>Remaining access</h3>
      <ul class="remaining-access">
        {result.remaining.map((line) => (
          <li key={line}>
            <Help text={mayDisable ? line.replace(DISABLE_ADVICE, "") : line} />
          </li>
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

  const revoke = async () => {
    if (!(includesOwn || mayIncludeOwn) || maySignOut()) await run();
  };

  return (
    <ConfirmDialog
      title={`Revoke the tokens of ${name || found?.entityName || id}?`}
      action="Revoke"
      danger
      wide
      command={cli("token revoke", { entity: id })}
      confirmText="revoke"
      run={revoke}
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
            It covers <Count count={found.tokens.length} noun="service token" exact={complete} />. Batch tokens cannot
            be listed, but are revoked too.
          </p>
          <Impact title="Tokens" names={found.tokens.map((each) => each.displayName)} />
          <RelatedEntities response={found} isPreview />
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

  const names = useIdentityNames().entity;
  useLoadedNames(names, name ? [] : [id]);
  const entity = names.known.get(id);
  const person = name ?? (entity && personName(entity));

  const revoke = async () => {
    const current = session.value;
    const response = await tokens.revokeEntity({ entity: id });

    revoked.current = true;
    setResult(response);

    // The preview may have missed the session's token.
    const isOwnRevoked = current && (await checkToken(current.token)) === "invalid";
    if (isOwnRevoked && (session.value ?? current) === current) signOut(signOutNotice(response));
  };

  if (result)
    return (
      <RevocationResult result={result} name={person || result.entityName || id} revoke={revoke} onClose={onDone} />
    );
  return <ConfirmRevocation id={id} name={person} run={revoke} onClose={() => revoked.current || onClose()} />;
}
