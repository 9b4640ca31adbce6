// The searchable tree of tokens.
import { useEffect, useMemo, useState } from "preact/hooks";
import { useCan } from "../../api/capabilities";
import { localTime } from "../../api/clock";
import { tokenInfo } from "../../api/token";
import { Badge, Button } from "../../components/controls";
import { IdentityLink, useIdentityNames, useLoadedNames } from "../../components/identities";
import { ListToolbar } from "../../components/list-toolbar";
import { Async, Empty, Loading, Notice } from "../../components/states";
import { type Column, Table, Tree } from "../../components/table";
import { Countdown } from "../../components/values";
import type { TokenSummary } from "../../gen/tenure/v1/token_pb";
import { plural } from "../../lib/format";
import { useNow } from "../../lib/hooks";
import { namespaceLabel, pageNamespace } from "../../lib/namespace";
import { href } from "../../lib/router";
import { useSearch } from "../../lib/search";
import { useStore } from "../../lib/store";
import { CapMark } from "../leases/cap-mark";
import type { LiveTokens } from "./live";
import { LookUpButton } from "./lookup";
import { MAX_TOKENS, roleOf, type TokenNode } from "./model";
import { REVOKE_PATH, RevokeToken } from "./revoke";
import "./tokens.css";

/** Trees up to this size start fully expanded. */
const SMALL_TREE = 200;
/** A token is marked if an ancestor shortens its lifetime by more than this. */
const CAP_NOTE_MILLISECONDS = 60_000;

function Expiry({ node, recheck }: { node: TokenNode; recheck: LiveTokens["recheck"] }) {
  const now = useNow();
  const { token, expiresWith, expiresAt: until } = node;
  useEffect(() => void (until !== undefined && until < now && recheck(expiresWith)));
  const capped = (localTime(token.expireTime) ?? Infinity) - (until ?? Infinity) > CAP_NOTE_MILLISECONDS;
  const ancestor = expiresWith.ancestorExpireTime ? "an ancestor" : `its ancestor ${expiresWith.displayName}`;
  return (
    <>
      <Countdown until={until} /> {capped && <CapMark note={`Expires with ${ancestor}`} />}
    </>
  );
}

/** Searches the tokens. `pending` is set while more can match, and `unnamed` counts the entities that are matched only by ID. */
function useTokenSearch({ forest, list }: LiveTokens) {
  const names = useIdentityNames().entity;
  const [searching, setSearching] = useState(false);
  const entities = useMemo(
    () => [...new Set(Array.from(forest.byAccessor.values(), ({ token }) => token.entityId))].filter(Boolean),
    [forest],
  );
  const { loading, missing } = useLoadedNames(names, searching ? entities : []);
  const textOf = ({ token }: TokenNode) =>
    [
      token.displayName,
      token.accessor,
      token.path,
      roleOf(token),
      token.entityId,
      names.nameOf(token.entityId),
      ...token.policies,
      ...token.identityPolicies,
    ].join(" ");
  const found = useSearch(
    useMemo(() => [...forest.byAccessor.values()], [forest, loading, missing]),
    textOf,
  );
  if (searching !== (found.matches !== undefined)) setSearching(!searching);
  const lacksRoles = useMemo(
    () => [...forest.byAccessor.values()].some(({ token }) => !roleOf(token) && !token.path.startsWith("auth/token/")),
    [forest],
  );
  return { ...found, lacksRoles, names, pending: loading || !list.complete, unnamed: missing };
}

function Policies({ token: { policies, identityPolicies } }: TokenNode) {
  const inherited = identityPolicies.filter((name) => !policies.includes(name)).join(", ");
  return (
    <span title={policies.join(", ") + (inherited && `; through its entity: ${inherited}`)}>
      {policies.join(", ")} {inherited && <span class="muted">+ {inherited}</span>}
    </span>
  );
}

export function TokenTree({ live }: { live: LiveTokens }) {
  const { list, forest } = live;
  const { search, setSearch, matches, names, pending, unnamed, lacksRoles } = useTokenSearch(live);
  const own = useStore(tokenInfo)?.accessor;
  const can = useCan([REVOKE_PATH]);
  const [revoking, setRevoking] = useState<TokenSummary>();
  const valid = forest.roots.reduce((sum, root) => sum + root.descendants + (root.ending ? 0 : 1), 0);

  const name = ({ token, descendants }: TokenNode) => (
    <a
      class="name token-name"
      href={href("tokens", token.accessor)}
      title={`${token.displayName}, issued by ${token.path}`}
    >
      {token.entityDisabled && <Badge tone="danger">Entity disabled</Badge>} {token.displayName}{" "}
      {token.accessor === own && <Badge tone="accent">You</Badge>}{" "}
      {token.namespacePath !== pageNamespace && <Badge>{namespaceLabel(token.namespacePath)}</Badge>}{" "}
      {descendants > 0 && <small class="muted optional">{plural(descendants, "descendant")}</small>}
    </a>
  );
  const columns: (Column<TokenNode> | false)[] = [
    { title: "Name", cell: name },
    {
      title: "Role",
      width: "13%",
      optional: true,
      cell: ({ token }) => <span title={roleOf(token)}>{roleOf(token) || <span class="muted">–</span>}</span>,
    },
    {
      title: "Entity",
      width: "14%",
      optional: true,
      cell: ({ token }) =>
        token.entityId ? <IdentityLink id={token.entityId} names={names} short /> : <span class="muted">–</span>,
    },
    { title: "Policies", width: "19%", optional: true, cell: (node) => <Policies {...node} /> },
    {
      title: "Accessor",
      width: "96px",
      optional: true,
      cell: ({ token }) => (
        <code class="muted" title={token.accessor}>
          {token.accessor.slice(0, 8)}
        </code>
      ),
    },
    {
      title: "Expires in",
      width: "112px",
      cell: (node) =>
        node.ending ? <Badge tone="danger">{node.ending.label}</Badge> : <Expiry node={node} recheck={live.recheck} />,
    },
    can(REVOKE_PATH, "update") && {
      title: "Actions",
      width: "44px",
      actions: true,
      cell: ({ token, ending }) =>
        !ending && (
          <Button
            variant="quiet"
            icon="trash"
            label={`Revoke ${token.displayName}`}
            onClick={() => setRevoking(token)}
          />
        ),
    },
  ];
  const shared = {
    label: "Tokens",
    columns,
    rowKey: (node: TokenNode) => node.token.accessor,
    rowClass: (node: TokenNode) => node.ending && "ended",
  };
  const tree = {
    roots: forest.roots,
    childrenOf: (node: TokenNode) => node.children,
    nodeName: (node: TokenNode) => node.token.displayName,
  };
  return (
    <>
      <Async state={list}>
        {({ truncated }) => (
          <>
            <ListToolbar
              noun="token"
              searchLabel="Search names, roles, entities, policies, accessors"
              search={search}
              onSearch={setSearch}
              total={valid}
              matches={matches?.length}
              list={list}
              watch={live.watch}
            />
            {truncated && (
              <Notice tone="warning">
                Only {plural(MAX_TOKENS, "token")} are shown and searched. To narrow the list, open a token, or a
                policy's tokens. To find their source, use Count tokens.
              </Notice>
            )}
            {live.isTooLongToPoll && (
              <Notice>
                In a list of this size, only expiries and revocations are live. Refresh it to see new tokens.
              </Notice>
            )}
            {matches && !pending && unnamed > 0 && (
              <Notice>{plural(unnamed, "entity was", "entities were")} not read, and can match only by ID.</Notice>
            )}
            {matches && lacksRoles && (
              <Notice>
                A search by role can miss tokens: the role is unknown for AWS logins, and for logins whose metadata is
                ambiguous.
              </Notice>
            )}
            {matches && pending && matches.length > 0 && <Notice>Still searching, so more tokens may match.</Notice>}
            {matches ? (
              <Table
                {...shared}
                rows={matches}
                empty={
                  pending ? (
                    <Loading label="Searching" />
                  ) : (
                    <Empty title="No token matches">
                      <p>The search does not cover token values, so it cannot show that a token is invalid.</p>
                      <LookUpButton token={search} />
                    </Empty>
                  )
                }
              />
            ) : (
              <Tree
                {...shared}
                {...tree}
                expandedLevels={forest.byAccessor.size <= SMALL_TREE ? Infinity : 1}
                empty={<Empty icon="token" title="No tokens" />}
              />
            )}
          </>
        )}
      </Async>
      {revoking && (
        <RevokeToken
          token={revoking}
          onClose={() => setRevoking(undefined)}
          onRevoked={() => live.end(revoking.accessor, { label: "Revoked", withDescendants: true })}
        />
      )}
    </>
  );
}
