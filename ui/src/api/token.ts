// Describes the session's token, and ends the session when the token expires.
import { isWithin, namespaceLabel, pageNamespace, ROOT } from "../lib/namespace";
import { Store } from "../lib/store";
import { ApiError, orElse } from "./errors";
import { checkToken } from "./grpc";
import { read, write } from "./http";
import { describeInaccessible, namespaceStatus } from "./namespaces";
import { endSession, homeNamespace, session, startSession, tokenRejected } from "./session";

/** How long the server has, once the expiry is noticed, to report that another client has renewed the token. */
const GRACE_MILLISECONDS = 2000;

interface Lookup {
  accessor: string;
  display_name: string;
  entity_id: string;
  policies: string[];
  identity_policies?: string[];
  expire_time: string | null;
  ttl: number;
  creation_ttl: number;
  num_uses: number;
  renewable: boolean;
  type: string;
  namespace_path?: string;
}

export interface TokenInfo {
  accessor: string;
  name: string;
  /** Empty if the token has no entity. */
  entityId: string;
  policies: string[];
  /** By this browser's clock, in milliseconds. Undefined if the token does not expire. */
  expiresAt?: number;
  creationTtlSeconds: number;
  renewable: boolean;
  batch: boolean;
}

/** Undefined until the lookup succeeds, which needs the `default` policy. */
export const tokenInfo = new Store<TokenInfo | undefined>(undefined);

session.subscribe(() => tokenInfo.set(undefined));

/** Returns the token's policies in the page's namespace. A policy with the same name in another one is unrelated. */
export function localPolicies(info: TokenInfo | undefined): string[] {
  return info && homeNamespace() === pageNamespace ? info.policies : [];
}

/** When the expiry was noticed. In a hidden tab or after a sleep, that can be long after it passed. */
let noticedAt: number | undefined;

// One long timer would not advance while the computer sleeps.
setInterval(() => {
  const now = Date.now();
  noticedAt = now > (tokenInfo.value?.expiresAt ?? Infinity) ? (noticedAt ?? now) : undefined;
  if (noticedAt === undefined) return;
  if (now - noticedAt > GRACE_MILLISECONDS) endSession("Your token has expired. Sign in again.");
  else refreshToken();
}, 1000);

const lookUp = (token?: string) => orElse(read<Lookup>("auth/token/lookup-self", { token }), undefined, "denied");

function record(lookup: Lookup): void {
  // The TTL is rounded down to seconds.
  const remaining = (lookup.ttl + 1) * 1000;
  tokenInfo.set({
    accessor: lookup.accessor,
    name: lookup.display_name,
    entityId: lookup.entity_id,
    policies: [...new Set([...lookup.policies, ...(lookup.identity_policies ?? [])])],
    expiresAt: lookup.expire_time ? Date.now() + remaining : undefined,
    creationTtlSeconds: lookup.creation_ttl,
    renewable: lookup.renewable,
    batch: lookup.type === "batch",
  });
}

/** Looks the token up again. A revoked token ends the session. */
export function refreshToken(): void {
  const current = session.value;
  lookUp().then(
    (lookup) => {
      if (session.value !== current) return;
      if (lookup) record(lookup);
      else if (tokenInfo.value) tokenRejected(current?.token);
    },
    () => undefined, // The next refresh tries again.
  );
}

/** Returns the ID of the session's entity, or an empty string if it has none or may not look it up. */
export async function lookUpEntity(): Promise<string> {
  return (await lookUp())?.entity_id ?? "";
}

/** Returns the namespace to open: `requested`, or the token's own if that is a descendant of it. */
async function usableNamespace(token: string, home: string | undefined, requested: string): Promise<string> {
  if (home !== undefined && isWithin(home, requested)) return home;
  if ((await namespaceStatus(requested, token)) !== "inaccessible") return requested;

  const advice = home === undefined ? "Enter the token's namespace." : `The token belongs to ${namespaceLabel(home)}.`;
  throw new ApiError("invalid", `${describeInaccessible(requested)} ${advice}`);
}

/**
 * Verifies a token and starts a session with it. `open` receives the namespace to show, before any view renders.
 * `issuer` is the namespace of the login that has just issued the token, which is kept even if it cannot use `requested`.
 */
export async function signIn(
  token: string,
  requested: string,
  open: (namespace: string) => void,
  issuer?: string,
): Promise<void> {
  if (!/^[\x21-\x7e]+$/.test(token))
    throw new ApiError("invalid", "A token consists of printable ASCII characters, without spaces.");
  const lookup = await orElse(lookUp(token), null, "unauthenticated");
  if (lookup === null)
    throw new ApiError("invalid", "The token is unknown, expired or revoked, or its entity is disabled.");
  const validity = lookup ? "valid" : await checkToken(token);
  if (validity !== "valid")
    throw new ApiError(
      "invalid",
      `The token was denied, and could not be verified over gRPC-Web. ${validity === "invalid" ? "" : validity.message}`,
    );
  if (lookup && lookup.num_uses !== 0) {
    throw new ApiError(
      "invalid",
      "This token has a use limit, which the console would exhaust. Use a token without one.",
    );
  }

  const home = lookup ? (lookup.namespace_path ?? ROOT) : issuer;
  const namespace = issuer === undefined ? await usableNamespace(token, home, requested) : requested;

  startSession(token, home ?? namespace);
  if (lookup) record(lookup);
  open(namespace);
}

/** Renews the token by its TTL at creation. The server's default is the last increment, which can be tiny. */
export async function renewToken({ quiet = false } = {}): Promise<void> {
  const increment = tokenInfo.value?.creationTtlSeconds;

  await write("auth/token/renew-self", { increment }, { idempotent: true, quiet });
  refreshToken();
}
