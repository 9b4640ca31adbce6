// One token: its details, renewal and revocation, and its descendants.
import type { ComponentChildren } from "preact";
import { useEffect, useState } from "preact/hooks";
import { useCan } from "../../api/capabilities";
import { observeClock } from "../../api/clock";
import { reportWarnings } from "../../api/reports";
import { refreshToken, tokenInfo } from "../../api/token";
import { Badge, Button } from "../../components/controls";
import { Page } from "../../components/page";
import { Async } from "../../components/states";
import { type TokenInfo, TokenType } from "../../gen/tenure/v1/token_pb";
import { cli } from "../../lib/command";
import { useInterval, useLoad } from "../../lib/hooks";
import { isWithin, pageNamespace } from "../../lib/namespace";
import { href, hrefIn, navigate } from "../../lib/router";
import { useStore } from "../../lib/store";
import { type Increment, type Renewal, RenewDialog } from "../leases/renew";
import { TokenFacts } from "./facts";
import { useLiveTokens } from "./live";
import { LookUpButton } from "./lookup";
import { LIST_PATH, tokens } from "./model";
import { checkAccessor } from "./pasted";
import { REVOKE_PATH, RevokeToken } from "./revoke";
import { RevokeEntity, RevokeEntityButton } from "./revoke-entity";
import { TokenTree } from "./tree";

const POLL_MILLISECONDS = 15_000;

function Descendants({ token, onEnded }: { token: TokenInfo; onEnded: () => void }) {
  const live = useLiveTokens({ ancestor: token.accessor });
  const ended = live.forest.byAccessor.get(token.accessor)?.ending !== undefined;
  useEffect(() => void (ended && onEnded()), [ended]);
  useEffect(() => void (live.list.complete && live.list.reload()), [token.expireTime?.seconds]);
  return live.list.complete && live.forest.byAccessor.size === 1 ? (
    <p class="muted">This token has no descendants.</p>
  ) : (
    <TokenTree live={live} />
  );
}

async function lookUp(accessor: string | undefined, signal?: AbortSignal): Promise<TokenInfo | undefined> {
  if (accessor) checkAccessor(accessor);

  const { token } = await (accessor
    ? tokens.lookupAccessor({ accessor }, { signal })
    : tokens.lookupSelf({}, { signal }));
  observeClock(token ? [token] : []);
  return token;
}

async function renew(accessor: string | undefined, increment: Increment): Promise<Renewal> {
  const { auth } = await (accessor ? tokens.renewAccessor({ accessor, increment }) : tokens.renewSelf({ increment }));
  reportWarnings(auth);
  // The renewal has succeeded even if this lookup fails.
  const renewed = await lookUp(accessor).catch(() => undefined);

  return { leaseDuration: auth?.leaseDuration, limit: renewed?.ancestorExpireTime };
}

interface DetailProps {
  accessor?: string;
  description?: string;
  /** Precedes the page's own actions. */
  action?: ComponentChildren;
}

/** Shows the token with this accessor, or the caller's own if it is undefined. */
export function TokenDetail({ accessor: requested, description, action }: DetailProps) {
  const own = useStore(tokenInfo)?.accessor;
  const accessor = requested === own ? undefined : requested;
  const [renewPath, revokePath] = accessor
    ? ["auth/token/renew-accessor", REVOKE_PATH]
    : ["auth/token/renew-self", "auth/token/revoke-self"];
  const can = useCan([LIST_PATH, renewPath, revokePath, "sys/capabilities-accessor"]);
  const [dialog, setDialog] = useState<"renew" | "revoke">();
  // Separate from `token`, because the result must stay open after the token is revoked.
  const [entityToRevoke, setEntityToRevoke] = useState<string>();
  const state = useLoad((signal) => lookUp(accessor, signal), [accessor]);
  useInterval(state.reload, POLL_MILLISECONDS);
  const token = state.data;
  const stored = token?.type === TokenType.SERVICE;
  // A token's policies, entity and leases are in its own namespace. A descendant cannot list its tree.
  const isLocal = token?.namespacePath === pageNamespace;
  const hasTree = stored && isWithin(token.namespacePath, pageNamespace);
  const close = () => setDialog(undefined);
  return (
    <Page
      title={token?.displayName ?? "Token"}
      crumbs={requested ? [["Tokens", href("tokens")]] : undefined}
      description={description}
      badges={
        <>
          {!accessor && <Badge tone="accent">Your token</Badge>}
          {token && !stored && <Badge>Batch</Badge>}
          {token?.entityDisabled && <Badge tone="danger">Entity disabled</Badge>}
        </>
      }
      commands={[
        ["Look up the token", cli("token lookup", { accessor })],
        hasTree && can(LIST_PATH, "sudo") && ["Print its tree", cli("token tree", {}, token.accessor)],
      ]}
      actions={
        <>
          {action}
          {token && (
            <>
              {!requested && <LookUpButton />}
              {!isLocal && (
                <Button href={hrefIn(token.namespacePath, "tokens", token.accessor)}>Open in its namespace</Button>
              )}
              {stored && isLocal && <Button href={href("leases", "", { search: token.accessor })}>Leases</Button>}
              {(!accessor || (isLocal && can("sys/capabilities-accessor", "update"))) && (
                <Button href={href("policies", "", { view: "access", accessor })}>Test access</Button>
              )}
              {token.renewable && can(renewPath, "update") && <Button onClick={() => setDialog("renew")}>Renew</Button>}
              {isLocal && token.entityId !== "" && (
                <RevokeEntityButton label="Revoke entity's tokens" onClick={() => setEntityToRevoke(token.entityId)} />
              )}
              {hasTree && can(revokePath, "update") && (
                <Button icon="trash" onClick={() => setDialog("revoke")}>
                  Revoke
                </Button>
              )}
            </>
          )}
        </>
      }
    >
      <Async state={state}>
        {(found) =>
          found && (
            <>
              <TokenFacts token={found} linked={can(LIST_PATH, "sudo")} />
              {hasTree && can(LIST_PATH, "sudo") && <Descendants token={found} onEnded={state.reload} />}
            </>
          )
        }
      </Async>
      {token && dialog === "revoke" && (
        <RevokeToken token={token} onClose={close} onRevoked={() => navigate(href("tokens"))} />
      )}
      {entityToRevoke && (
        <RevokeEntity
          id={entityToRevoke}
          onClose={() => setEntityToRevoke(undefined)}
          onDone={() => navigate(href("tokens"))}
        />
      )}
      {token && dialog === "renew" && (
        <RenewDialog
          name={token.displayName}
          limitedBy="an ancestor"
          renew={(increment) => renew(accessor, increment)}
          command={(increment) => cli("token renew", { accessor, increment })}
          onRenewed={() => [state.reload, refreshToken].forEach((refresh) => refresh())}
          onClose={close}
        />
      )}
    </Page>
  );
}
