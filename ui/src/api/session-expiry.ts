// When the session's token stops working. Only a gRPC lookup reports that an ancestor expires before the token.
import { useEffect } from "preact/hooks";
import { TokenService } from "../gen/tenure/v1/token_pb";
import { useNow } from "../lib/hooks";
import { NAMESPACE_HEADER, ROOT } from "../lib/namespace";
import { Store, useStore } from "../lib/store";
import { localTime, observeClock } from "./clock";
import { client } from "./grpc";
import { session } from "./session";
import { refreshToken, tokenInfo } from "./token";

const ancestry = new Store<{ orphan: boolean; expiresAt?: number } | undefined>(undefined);

async function lookUpAncestry(): Promise<void> {
  const current = session.value;
  if (!current || !tokenInfo.value || ancestry.value?.orphan) return;

  const headers = { "x-vault-token": current.token, [NAMESPACE_HEADER]: ROOT };
  const { token } = await client(TokenService).lookupSelf({}, { headers, signal: current.signal });
  if (!token || session.value !== current) return;

  if (token.ancestorExpireTime) observeClock([token]);
  ancestry.set({ orphan: token.orphan, expiresAt: localTime(token.ancestorExpireTime) });
}

session.subscribe(() => ancestry.set(undefined));
// The token's next refresh repeats a failed lookup.
tokenInfo.subscribe(() => void lookUpAncestry().catch(() => undefined));

/** Returns the effective expiry by this browser's clock, or undefined if there is none or it is unknown. */
export function useSessionExpiry(): number | undefined {
  const own = useStore(tokenInfo)?.expiresAt;
  const ancestor = useStore(ancestry)?.expiresAt;
  const hasPassed = (ancestor ?? Infinity) < useNow();
  // The ancestor may have been renewed.
  useEffect(() => void (hasPassed && refreshToken()), [hasPassed]);

  return ancestor === undefined ? own : Math.min(ancestor, own ?? Infinity);
}
