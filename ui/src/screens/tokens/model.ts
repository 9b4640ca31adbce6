// Lists tokens, and arranges them as trees.
import { localTime, observeClock } from "../../api/clock";
import { orElse } from "../../api/errors";
import { client } from "../../api/grpc";
import { omitsDescendants } from "../../api/namespaces";
import { type TokenInfo, TokenService, type TokenSummary } from "../../gen/tenure/v1/token_pb";
import { compareText } from "../../lib/format";
import { pages, type Publish } from "../../lib/progressive";

export const MAX_TOKENS = 50_000;
export const LIST_PATH = "auth/token/accessors/";

export const tokens = client(TokenService);

/** Returns the token role that created a token, or else the role with which it logged in. */
export const roleOf = (token: { role: string; loginRole: string }) => token.role || token.loginRole;

export interface TokenList {
  rows: readonly TokenSummary[];
  /** Whether there are more than `MAX_TOKENS`. */
  truncated: boolean;
  descendantsOmitted: boolean;
}

export interface TokenFilter {
  /** The accessor of the tree's root. */
  ancestor?: string;
  policy?: string;
}

export async function listTokens(
  filter: TokenFilter,
  signal: AbortSignal,
  publish?: Publish<TokenList>,
): Promise<TokenList> {
  const rows: TokenSummary[] = [];
  let descendantsOmitted = false;
  for await (const page of pages((position) =>
    tokens.listAccessors({ ...filter, includeIdentityPolicies: true, ...position }, { signal }),
  )) {
    observeClock(page.tokens);
    rows.push(...page.tokens);
    descendantsOmitted ||= omitsDescendants(page.warnings);
    if (page.nextPageToken === "") break;
    if (rows.length >= MAX_TOKENS) return { rows, truncated: true, descendantsOmitted };
    if (rows.length > 0) publish?.(() => ({ rows: [...rows], truncated: false, descendantsOmitted }));
  }
  return { rows, truncated: false, descendantsOmitted };
}

/** Returns a token's current state, or undefined if it is no longer valid. It needs only the permission to list. */
export async function findToken(accessor: string): Promise<TokenSummary | undefined> {
  return (await orElse(tokens.listAccessors({ ancestor: accessor, pageSize: 1 }), undefined, "not-found"))?.tokens[0];
}

export interface Ending {
  label: "Revoked" | "Expired";
  /** False if the children became orphans, or if that is not known yet. */
  withDescendants: boolean;
}

export interface TokenNode {
  token: TokenSummary;
  children: TokenNode[];
  descendants: number;
  /** The token, or else the listed ancestor, that expires first. */
  expiresWith: TokenSummary;
  expiresAt?: number;
  ending?: Ending;
}

export interface Forest {
  roots: TokenNode[];
  byAccessor: Map<string, TokenNode>;
}

/** Returns when a token stops working, which is earlier than its own expiry if an ancestor expires first. */
export function effectiveExpiry(token: TokenSummary | TokenInfo): number | undefined {
  return localTime(token.ancestorExpireTime ?? token.expireTime);
}

function byNameAndAge({ token: left }: TokenNode, { token: right }: TokenNode): number {
  const age = Number((left.creationTime?.seconds ?? 0n) - (right.creationTime?.seconds ?? 0n));
  return compareText(left.displayName, right.displayName) || age || compareText(left.accessor, right.accessor);
}

/** Builds the trees. A token whose parent is not in `rows` is a root, and later rows replace earlier ones. */
export function buildForest(rows: Iterable<TokenSummary>, endings: ReadonlyMap<string, Ending>): Forest {
  const byAccessor = new Map<string, TokenNode>();
  for (const token of rows) {
    byAccessor.set(token.accessor, {
      token,
      children: [],
      descendants: 0,
      expiresWith: token,
      expiresAt: effectiveExpiry(token),
      ending: endings.get(token.accessor),
    });
  }
  const roots: TokenNode[] = [];
  for (const node of byAccessor.values()) (byAccessor.get(node.token.parentAccessor)?.children ?? roots).push(node);
  const parentsFirst = [...roots.sort(byNameAndAge)];
  for (const parent of parentsFirst) {
    for (const child of parent.children.sort(byNameAndAge)) {
      // The parent's row is newer than the child's if it was found to be renewed.
      const own = localTime(child.token.expireTime);
      const isCapped = (parent.expiresAt ?? Infinity) < (own ?? Infinity);
      child.expiresAt = isCapped ? parent.expiresAt : own;
      if (isCapped) child.expiresWith = parent.expiresWith;
      if (parent.ending?.withDescendants) child.ending = parent.ending;
      parentsFirst.push(child);
    }
  }
  for (const node of parentsFirst.toReversed()) {
    const parent = byAccessor.get(node.token.parentAccessor);
    if (parent) parent.descendants += node.descendants + (node.ending ? 0 : 1);
  }
  return { roots, byAccessor };
}
