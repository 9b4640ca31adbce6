// An OpenID Connect provider on loopback, with a new signing key at each start. It prints its
// issuer URL when it is ready. Usage: node provider.mjs PORT, in a directory with tls.pem and tls.key.
import { generateKeyPairSync, randomUUID } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:https";
import { text } from "node:stream/consumers";
import Provider from "oidc-provider";

const GROUPS = { ann: ["engineering", "staff"], bob: ["staff"] };
const DEVICE_GRANT = "urn:ietf:params:oauth:grant-type:device_code";

const server = createServer({ cert: readFileSync("tls.pem"), key: readFileSync("tls.key") });
await once(server.listen(Number(process.argv[2]), "127.0.0.1"), "listening");
const issuer = `https://127.0.0.1:${server.address().port}`;

// A native client may use any port of its loopback redirect URI.
const client = (client_id, settings) => ({
  client_id,
  client_secret: "a secret: with+symbols&%",
  application_type: "native",
  redirect_uris: ["http://localhost:8250/oidc/callback", "http://127.0.0.1/v1/auth/sso/oidc/callback"],
  ...settings,
});
const key = generateKeyPairSync("rsa", { modulusLength: 2048 }).privateKey.export({ format: "jwk" });
const provider = new Provider(issuer, {
  jwks: { keys: [key] },
  cookies: { keys: [randomUUID()] },
  clients: [
    client("tenure", { grant_types: ["authorization_code", "client_credentials", DEVICE_GRANT] }),
    client("signed", { userinfo_signed_response_alg: "RS256" }),
    client("implicit", { grant_types: ["implicit"], response_types: ["id_token"] }),
  ],
  pkce: { required: () => true },
  // In the code flow, only the UserInfo endpoint returns the claims of these scopes.
  claims: { openid: ["sub"], email: ["email"], groups: ["groups"] },
  findAccount: (_, accountId) => ({
    accountId,
    claims: () => ({ sub: accountId, email: `${accountId}@example.com`, groups: GROUPS[accountId] }),
  }),
  features: {
    devInteractions: { enabled: false },
    deviceFlow: { enabled: true },
    jwtUserinfo: { enabled: true },
    clientCredentials: { enabled: true },
    resourceIndicators: {
      getResourceServerInfo: (_, audience) => ({ scope: "", audience, accessTokenFormat: "jwt" }),
    },
  },
});

// Shows a login form. A known user logs in and consents to all scopes.
async function interact(request, response) {
  const { params } = await provider.interactionDetails(request, response);
  if (request.method === "GET") {
    response.setHeader("content-type", "text/html");
    return response.end('<form method="post"><input name="user"><button>Sign in</button></form>');
  }
  const accountId = new URLSearchParams(await text(request)).get("user");
  if (!GROUPS[accountId]) {
    const refusal = { error: "access_denied", error_description: "unknown <user>" };
    return provider.interactionFinished(request, response, refusal);
  }
  const grant = new provider.Grant({ accountId, clientId: params.client_id });
  grant.addOIDCScope(params.scope);
  const result = { login: { accountId }, consent: { grantId: await grant.save() } };
  return provider.interactionFinished(request, response, result);
}

const serve = provider.callback();
server.on("request", (request, response) =>
  (request.url.startsWith("/interaction/") ? interact : serve)(request, response),
);
console.log(`issuer ${issuer}`);
