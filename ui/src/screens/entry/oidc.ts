// The OIDC authorization code flow, with Vault's callback path.
import { ApiError } from "../../api/errors";
import { type Envelope, request, write } from "../../api/http";
import { isOidcCallback } from "../../api/session";
import { randomId } from "../../lib/async";
import { href, navigate } from "../../lib/router";
import { tabStorage } from "../../lib/storage";

const STORAGE_KEY = "tenure.oidc";

interface PendingLogin {
  mount: string;
  nonce: string;
  state: string | null;
  returnTo: string;
}

/** Leaves the page for the provider. */
export async function startOidcLogin(mount: string, role: string): Promise<void> {
  const nonce = randomId();
  const redirectUri = location.origin + href("vault", `auth/${mount}/oidc/callback`);
  const body = { role, redirect_uri: redirectUri, client_nonce: nonce };
  const url = (await write<{ auth_url?: string }>(`auth/${mount}/oidc/auth_url`, body)).data.auth_url;
  if (!url) throw new ApiError("invalid", `The role does not exist, or its allowed_redirect_uris lack ${redirectUri}`);
  if (!/^https?:\/\//i.test(url))
    throw new ApiError("invalid", "The provider's authorization endpoint is not an HTTP URL.");
  const pending: PendingLogin = {
    mount,
    nonce,
    state: new URL(url).searchParams.get("state"),
    returnTo: location.pathname + location.search,
  };
  tabStorage(STORAGE_KEY, JSON.stringify(pending));
  location.assign(url);
}

async function redeem(query: URLSearchParams, pending: PendingLogin | undefined): Promise<Envelope> {
  // The state binds the response to this tab, so that a link cannot sign a user in as someone else.
  if (!pending?.state || pending.state !== query.get("state"))
    throw new ApiError("invalid", "This sign-in was not started in this tab. Start it again.");
  const error = query.get("error");
  if (error)
    throw new ApiError("invalid", `The provider rejected the sign-in: ${query.get("error_description") ?? error}`);
  const parameters = { state: pending.state, code: query.get("code") ?? "", client_nonce: pending.nonce };
  return request("GET", `auth/${pending.mount}/oidc/callback`, { query: parameters, idempotent: false });
}

/** If the provider has just redirected here, removes its response from the URL and returns the login. */
export function takeOidcCallback(): Promise<Envelope> | undefined {
  if (!isOidcCallback()) return undefined;
  const query = new URLSearchParams(location.search);
  const stored = tabStorage(STORAGE_KEY);
  const pending = stored ? (JSON.parse(stored) as PendingLogin) : undefined;
  tabStorage(STORAGE_KEY, null);
  navigate(pending?.returnTo ?? href("secrets"), { replace: true });
  return redeem(query, pending);
}
