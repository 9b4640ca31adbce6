// Confirms the revocation of a token, with a preview of the tokens and leases that depend on it.
import { loadCan } from "../../api/capabilities";
import { orElse } from "../../api/errors";
import { signOut } from "../../api/session";
import { refreshToken, tokenInfo } from "../../api/token";
import { ConfirmDialog } from "../../components/dialog";
import { Async, Notice } from "../../components/states";
import { toast } from "../../components/toast";
import { cli } from "../../lib/command";
import { useLoad } from "../../lib/hooks";
import { maySignOut } from "../../lib/sign-out";
import { Count, Impact } from "../leases/impact";
import { covers, directoryOf, type Lease, listLeases } from "../leases/model";
import { LIST_PATH, listTokens, tokens } from "./model";

export const REVOKE_PATH = "auth/token/revoke-accessor";

/** A revocation of more tokens than this, or with an incomplete preview, must be confirmed by typing. */
const TYPED_CONFIRMATION_ABOVE = 10;

interface Target {
  accessor: string;
  displayName: string;
}

interface Preview {
  tokens: readonly Target[];
  leases: readonly Lease[];
  hasAllTokens: boolean;
  hasAllLeases: boolean;
  /** Further reasons why the preview is incomplete. */
  gaps: string[];
}

async function preview(token: Target, signal: AbortSignal): Promise<Preview> {
  const can = await loadCan([LIST_PATH]);
  const [tree, listed] = await Promise.all([
    can(LIST_PATH, "sudo") ? orElse(listTokens({ ancestor: token.accessor }, signal), undefined, "denied") : undefined,
    listLeases("", signal).catch(() => undefined),
  ]);
  const ending = tree?.rows ?? [token];
  const accessors = new Set(ending.map((each) => each.accessor));
  const gaps = [
    !tree && "Your token cannot list tokens, so this token's descendants are missing too.",
    !listed && "The leases could not be listed at all.",
    (tree?.truncated || listed?.truncated) && "There are too many tokens or leases to count them all.",
  ];
  const hasAllTokens = tree?.truncated === false;
  return {
    tokens: ending,
    leases: listed?.rows.filter((lease) => accessors.has(lease.owner)) ?? [],
    hasAllTokens,
    hasAllLeases: hasAllTokens && listed?.truncated === false && covers(listed, "") && !listed.descendantsOmitted,
    gaps: gaps.filter((gap) => typeof gap === "string"),
  };
}

export function RevokeToken({
  token,
  onClose,
  onRevoked,
}: {
  token: Target;
  onClose: () => void;
  onRevoked: () => void;
}) {
  const state = useLoad((signal) => preview(token, signal), [token.accessor]);
  const own = tokenInfo.value?.accessor;
  const isOwn = token.accessor === own;
  const count = state.data?.tokens.length ?? 0;
  const includesOwn = isOwn || state.data?.tokens.some((each) => each.accessor === own);
  const revoke = async () => {
    if (includesOwn && !maySignOut()) return;

    const { warnings } = await (isOwn ? tokens.revokeSelf({}) : tokens.revokeAccessor({ accessor: token.accessor }));
    if (isOwn) return signOut(["Your token was revoked.", ...warnings].join("\n"));
    const hadNoLeases = state.data?.hasAllLeases && state.data.leases.length === 0;
    const pending = hadNoLeases ? "" : " Any leases that it had are revoked in the background.";
    toast(`Revoked ${token.displayName}.${pending}`);
    onRevoked();
    // The session's token may have been a descendant.
    refreshToken();
  };
  return (
    <ConfirmDialog
      title={`Revoke ${token.displayName}?`}
      action="Revoke"
      danger
      wide
      command={isOwn ? cli("token revoke", { self: true }) : cli("token revoke", { accessor: token.accessor })}
      confirmText={count > TYPED_CONFIRMATION_ABOVE || state.error || state.data?.gaps.length ? "revoke" : undefined}
      disabled={!state.data && !state.error}
      run={revoke}
      onClose={onClose}
    >
      <Async state={state}>
        {(found) => (
          <>
            <p>
              This revokes <Count count={count} noun="token" exact={found.hasAllTokens} /> and{" "}
              <Count count={found.leases.length} noun="lease" exact={found.hasAllLeases} /> at once, and cannot be
              undone.
            </p>
            {includesOwn && <Notice tone="danger">This includes your own token, so you will be signed out.</Notice>}
            <div class="grid">
              <Impact title="Tokens" names={found.tokens.map((each) => each.displayName)} />
              <Impact title="Leases" names={found.leases.map((lease) => directoryOf(lease.id))} />
            </div>
            <Notice>
              Batch tokens, and leases that your token cannot list, are missing from this preview, as are leases in
              other namespaces. They are revoked too if they depend on this token. {found.gaps.join(" ")}
            </Notice>
          </>
        )}
      </Async>
    </ConfirmDialog>
  );
}
