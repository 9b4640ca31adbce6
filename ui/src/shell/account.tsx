// The signed-in user's token: its details, renewal and sign-out.
import { useState } from "preact/hooks";
import { useCan } from "../api/capabilities";
import { write } from "../api/http";
import { homeNamespace, signOut } from "../api/session";
import { useSessionExpiry } from "../api/session-expiry";
import { refreshToken, renewToken, tokenInfo } from "../api/token";
import { Badge, Button, SelectField } from "../components/controls";
import { ConfirmDialog, Dialog } from "../components/dialog";
import { Icon } from "../components/icon";
import { ErrorNotice, Notice } from "../components/states";
import { CliCommand, Countdown, Facts } from "../components/values";
import { cli } from "../lib/command";
import { useAction, useInterval, useNow } from "../lib/hooks";
import { namespaceFlag, namespaceLabel, pageNamespace } from "../lib/namespace";
import { maySignOut } from "../lib/sign-out";
import { useStore } from "../lib/store";
import { EnrollmentDialog, SELF_ENROLL_PATH } from "../screens/mfa/enrollment";
import { theme } from "./theme";

const LOOKUP_INTERVAL_MILLISECONDS = 30_000;
const EXPIRY_WARNING_MILLISECONDS = 120_000;
const THEMES = [
  ["system", "Same as the system"],
  ["light", "Light"],
  ["dark", "Dark"],
] as const;

function AccountDialog({ onClose }: { onClose: () => void }) {
  const info = useStore(tokenInfo);
  const expiresAt = useSessionExpiry();
  const currentTheme = useStore(theme);
  const can = useCan(["auth/token/renew-self", "auth/token/revoke-self", SELF_ENROLL_PATH]);
  const renewal = useAction();
  const [revoking, setRevoking] = useState(false);
  const [enrolling, setEnrolling] = useState(false);
  const home = homeNamespace();
  const namespace = namespaceFlag(home);
  const isHome = home === pageNamespace;

  if (enrolling) return <EnrollmentDialog onClose={onClose} />;
  if (revoking) {
    const revoke = () => write("auth/token/revoke-self").then(() => signOut("Your token was revoked."));
    return (
      <ConfirmDialog
        title="Revoke your token?"
        action="Revoke and sign out"
        danger
        command={cli("token revoke", { namespace, self: true })}
        run={revoke}
        onClose={onClose}
      >
        <p>This also revokes the tokens and leases that were created with it.</p>
      </ConfirmDialog>
    );
  }
  const renewable = info?.renewable && can("auth/token/renew-self", "update");
  return (
    <Dialog title="Your session" onClose={onClose}>
      {info ? (
        <Facts
          facts={[
            ["Name", info.name],
            ["Namespace", namespaceLabel(home)],
            [
              "Policies",
              <span class="row">
                {info.policies.map((name) => (
                  <Badge key={name}>{name}</Badge>
                ))}
              </span>,
            ],
            ["Expires in", <Countdown until={expiresAt} />],
            info.accessor !== "" && ["Accessor", <code>{info.accessor}</code>],
          ]}
        />
      ) : (
        <Notice>Your token's policies do not allow it to look itself up.</Notice>
      )}
      <SelectField label="Theme" value={currentTheme} options={THEMES} onInput={(value) => theme.set(value)} />
      <CliCommand command={cli(renewable ? "token renew" : "token lookup", { namespace })} />
      {!isHome && info?.entityId && <p class="hint">To set up MFA, switch to your token's namespace.</p>}
      <ErrorNotice error={renewal.error} />
      <div class="row end">
        {isHome && info?.entityId !== "" && can(SELF_ENROLL_PATH, "update") && (
          <Button onClick={() => setEnrolling(true)}>Set up MFA</Button>
        )}
        {!info?.batch && can("auth/token/revoke-self", "update") && (
          <Button onClick={() => setRevoking(maySignOut())}>Revoke token</Button>
        )}
        {renewable && (
          <Button busy={renewal.busy} onClick={() => renewal.run(renewToken)}>
            Renew token
          </Button>
        )}
      </div>
    </Dialog>
  );
}

export function Account() {
  const info = useStore(tokenInfo);
  const expiresAt = useSessionExpiry();
  const [open, setOpen] = useState(false);
  useInterval(refreshToken, LOOKUP_INTERVAL_MILLISECONDS);
  return (
    <div class="account">
      <button type="button" class="account-button" title="Your session" onClick={() => setOpen(true)}>
        <Icon name="user" />
        <span class="truncate">
          {info?.name ?? "Your session"}
          {expiresAt !== undefined && (
            <small>
              <Countdown until={expiresAt} /> left
            </small>
          )}
        </span>
      </button>
      <Button variant="quiet" icon="auth" label="Sign out" onClick={() => maySignOut() && signOut()} />
      {open && <AccountDialog onClose={() => setOpen(false)} />}
    </div>
  );
}

/** Warns shortly before the token expires, which an active user sees only if it cannot be renewed any further. */
export function ExpiryWarning() {
  const info = useStore(tokenInfo);
  const expiresAt = useSessionExpiry();
  const now = useNow();
  const renewal = useAction();
  if (!info || expiresAt === undefined || expiresAt - now > EXPIRY_WARNING_MILLISECONDS) return null;
  return (
    <Notice
      tone="warning"
      actions={
        info.renewable &&
        expiresAt === info.expiresAt && (
          <Button busy={renewal.busy} onClick={() => renewal.run(renewToken)}>
            Renew token
          </Button>
        )
      }
    >
      Your token is about to expire, which signs you out.{" "}
      {info.entityId
        ? "Unsaved changes return if you sign in again as the same user."
        : "Unsaved changes are then lost."}{" "}
      {renewal.error?.message}
    </Notice>
  );
}
