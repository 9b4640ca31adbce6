// Predicts a new token's policies and lifetime by the rules of core/src/token/create.rs, and creates the token.
import { loadCan } from "../../api/capabilities";
import { observeClock } from "../../api/clock";
import { ApiError, orElse } from "../../api/errors";
import { inNamespace } from "../../api/grpc";
import { write } from "../../api/http";
import { homeNamespace } from "../../api/session";
import type { TokenInfo } from "../../gen/tenure/v1/token_pb";
import { pageNamespace, ROOT } from "../../lib/namespace";
import { seals } from "../cluster/model";
import { toSeconds } from "../generated/field-values";
import { splitNames } from "../policies/model";
import type { Access } from "./facts";
import { effectiveExpiry, tokens } from "./model";

export const CREATE_PATH = "auth/token/create";
export const ORPHAN_PATH = "auth/token/create-orphan";
const TUNE_PATH = "sys/auth/token/tune";
const CONFINEMENT_CLUSTER_VERSION = 10;

export interface TokenInput {
  name: string;
  policies: string;
  withDefault: boolean;
  ttl: string;
  orphan: boolean;
}

/** The server's facts about the caller. A field is undefined if the caller may not read it. */
export interface Creator {
  token?: TokenInfo;
  defaultSeconds?: number;
  maxSeconds?: number;
  /** Whether the cluster version lets the server confine a token to its named policies. */
  canConfine?: boolean;
  hasSudo: (path: string) => boolean;
}

export interface Prediction {
  /** Undefined if the token inherits policies that are unknown. */
  access?: Access;
  /** Set if the token names policies, but may get those of the caller's entity too. */
  mayBeUnconfined: boolean;
  root: boolean;
  /** Set if the token would never expire, which a caller that expires cannot request. */
  needsTtl: boolean;
  /** Infinite if the token has no TTL. Undefined for an unknown default, or an invalid duration. */
  seconds?: number;
}

export interface CreatedToken {
  token: string;
  accessor: string;
  access: Access;
  /** By this browser's clock, without regard to its parent. */
  expiresAt?: number;
  orphan: boolean;
}

export async function loadCreator(signal: AbortSignal): Promise<Creator> {
  const can = await loadCan([CREATE_PATH, ORPHAN_PATH, TUNE_PATH]);
  const [lookup, tuning, seal] = await Promise.all([
    orElse(tokens.lookupSelf({}, { signal }), undefined, "denied"),
    can(TUNE_PATH, "read") && can(TUNE_PATH, "sudo")
      ? orElse(tokens.getTokenTuning({}, { signal }), undefined, "denied")
      : undefined,
    seals.getSealStatus({}, inNamespace(ROOT, signal)).catch(() => undefined),
  ]);
  const clusterVersion = seal?.status?.ha?.clusterVersion;
  observeClock(lookup?.token ? [lookup.token] : []);

  return {
    token: lookup?.token,
    defaultSeconds: tuning?.defaultLeaseTtl && Number(tuning.defaultLeaseTtl.seconds),
    maxSeconds: tuning?.maxLeaseTtl && Number(tuning.maxLeaseTtl.seconds),
    canConfine: clusterVersion ? clusterVersion >= CONFINEMENT_CLUSTER_VERSION : undefined,
    hasSudo: (path) => can(path, "sudo"),
  };
}

/** Returns when a child of the caller's token stops working at the latest. */
export function parentExpiry({ token }: Creator, orphan: boolean): number | undefined {
  return orphan || !token ? undefined : effectiveExpiry(token);
}

/** A token inherits policies and an entity only from a caller of its own namespace. */
export const inheritsPolicies = (): boolean => homeNamespace() === pageNamespace;

const pathOf = ({ orphan }: TokenInput): string => (orphan ? ORPHAN_PATH : CREATE_PATH);

/** Returns whether a child that inherits the caller's entity is certain to be confined. */
const isConfined = (input: TokenInput, { token, canConfine }: Creator): boolean =>
  token?.confined === true || (canConfine === true && splitNames(input.policies).length > 0);

function mayBeUnconfined(input: TokenInput, creator: Creator): boolean {
  const mayInheritEntity = inheritsPolicies() && !input.orphan && creator.token?.entityId !== "";

  return mayInheritEntity && splitNames(input.policies).length > 0 && !isConfined(input, creator);
}

function predictAccess(input: TokenInput, creator: Creator): Access | undefined {
  const parent = inheritsPolicies() ? creator.token : undefined;
  const named = splitNames(input.policies.toLowerCase());
  if (named.length === 0 && inheritsPolicies() && !parent) return undefined;

  const names = new Set(named.length > 0 ? named : parent?.policies);
  if (!input.withDefault) names.delete("default");
  else if (creator.hasSudo(pathOf(input)) || parent?.policies.includes("default")) names.add("default");

  const entityOwner = input.orphan || !parent?.entityId ? undefined : parent;
  const confined = entityOwner !== undefined && isConfined(input, creator);
  return {
    policies: names.has("root") ? ["root"] : [...names].sort(),
    identityPolicies: confined ? [] : (entityOwner?.identityPolicies ?? []),
    confined,
  };
}

export function predict(input: TokenInput, creator: Creator): Prediction {
  const access = predictAccess(input, creator);
  const root = access?.policies.includes("root") ?? false;

  const requested = toSeconds(input.ttl.trim());
  const defaultSeconds = root ? Infinity : creator.defaultSeconds;
  const seconds = requested === 0 ? defaultSeconds : requested && Math.min(requested, creator.maxSeconds ?? Infinity);
  const needsTtl = seconds === Infinity && creator.token?.expireTime !== undefined;

  return { access, mayBeUnconfined: mayBeUnconfined(input, creator), root, needsTtl, seconds };
}

interface Auth {
  client_token: string;
  accessor: string;
  token_policies?: string[] | null;
  identity_policies?: string[] | null;
  entity_id: string;
  lease_duration: number;
  orphan: boolean;
}

export async function createToken(input: TokenInput, creator: Creator): Promise<CreatedToken> {
  const ttl = input.ttl.trim();
  // The server accepts more spellings of zero, for which the form would not have asked.
  if (toSeconds(ttl) === undefined)
    throw new ApiError("invalid", "The TTL is not a valid duration, such as 20m or 8h.");

  const policies = splitNames(input.policies);
  const body = { display_name: input.name, policies, no_default_policy: !input.withDefault, ttl };
  const auth = (await write(pathOf(input), body)).auth as Auth | null | undefined;
  if (!auth) throw new ApiError("invalid", "The server returned no token.");

  const identityPolicies = auth.identity_policies ?? [];
  return {
    token: auth.client_token,
    accessor: auth.accessor,
    access: {
      policies: auth.token_policies ?? [],
      identityPolicies,
      confined: isConfined(input, creator) && auth.entity_id !== "" && identityPolicies.length === 0,
    },
    expiresAt: auth.lease_duration > 0 ? Date.now() + auth.lease_duration * 1000 : undefined,
    orphan: auth.orphan,
  };
}
