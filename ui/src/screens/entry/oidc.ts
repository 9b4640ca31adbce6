// The OIDC authorization code flow, with Vault's callback path.
import { ApiError } from "../../api/errors";
import { type Envelope, request, write } from "../../api/http";
import { randomId } from "../../lib/async";
import { isOidcCallback, type PendingLogin, returningLogin, storePendingLogin } from "../../lib/pending-login";
import { href, hrefIn, navigate } from "../../lib/router";
import { landingUrl, type LoginTarget } from "./target";

function describeRejection(redirectUri: string): string {
  const [base, query] = redirectUri.split("?");
  const problem = `The role does not exist, or its allowed_redirect_uris lack ${base}`;

  return query ? `${problem}\nIf the mount's namespace_in_state is false, the URI must end with ?${query}` : problem;
}

/** Leaves the page for the provider. */
export async function startOidcLogin(
  { namespace, destination }: LoginTarget,
  mount: string,
  role: string,
): Promise<void> {
  const nonce = randomId();
  // With `namespace_in_state`, the server moves the URI's namespace parameter into the state.
  const redirectUri = location.origin + hrefIn(namespace, "vault", `auth/${mount}/oidc/callback`);
  const body = { role, redirect_uri: redirectUri, client_nonce: nonce };
  const url = (await write<{ auth_url?: string }>(`auth/${mount}/oidc/auth_url`, body, { namespace })).data.auth_url;
  if (!url) throw new ApiError("invalid", describeRejection(redirectUri));
  if (!/^https?:\/\//i.test(url))
    throw new ApiError("invalid", "The provider's authorization endpoint is not an HTTP URL.");
  const pending: PendingLogin = {
    namespace,
    mount,
    nonce,
    state: new URL(url).searchParams.get("state"),
    returnTo: landingUrl(destination),
  };
  storePendingLogin(pending);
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
  return request("GET", `auth/${pending.mount}/oidc/callback`, {
    query: parameters,
    namespace: pending.namespace,
    idempotent: false,
  });
}

/** If the provider has just redirected here, removes its response from the URL and returns the login. */
export function takeOidcCallback(): Promise<Envelope> | undefined {
  if (!isOidcCallback()) return undefined;
  const query = new URLSearchParams(location.search);
  const pending = returningLogin();
  storePendingLogin(null);
  navigate(pending?.returnTo ?? href("secrets"), { replace: true });
  return redeem(query, pending);
}
