// An OpenID Connect provider on loopback, with one user who approves or denies each login.
import { createHash, generateKeyPairSync, randomUUID, sign } from "node:crypto";
import { once } from "node:events";
import { createServer, type IncomingMessage } from "node:http";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import { MARKUP } from "./browser";

export const CLIENT = { id: "console", secret: "client-secret" };

export async function startProvider(): Promise<{ url: string; close: () => void }> {
  const { publicKey, privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048 });
  const logins = new Map<string, URLSearchParams>();
  const encode = (value: object) => Buffer.from(JSON.stringify(value)).toString("base64url");

  function consentPage(query: URLSearchParams): string {
    const code = randomUUID();
    logins.set(code, query);
    const redirectUri = query.get("redirect_uri") ?? "";
    const separator = redirectUri.includes("?") ? "&" : "?";
    const back = (result: object) =>
      `${redirectUri}${separator}${new URLSearchParams({ state: query.get("state") ?? "", ...result }).toString()}`;
    return `<a href="${back({ code })}">Approve</a> <a href="${back({ error: "access_denied", error_description: MARKUP })}">Deny</a>`;
  }

  async function redeem(request: IncomingMessage): Promise<object> {
    const form = new URLSearchParams(await text(request));
    const login = logins.get(form.get("code") ?? "");
    logins.delete(form.get("code") ?? "");
    const challenge = createHash("sha256")
      .update(form.get("code_verifier") ?? "")
      .digest("base64url");
    const authenticated = request.headers.authorization === `Basic ${btoa(`${CLIENT.id}:${CLIENT.secret}`)}`;
    if (!authenticated || login?.get("code_challenge") !== challenge) return { error: "invalid_grant" };
    const iat = Math.floor(Date.now() / 1000);
    const body = `${encode({ alg: "RS256", kid: "one" })}.${encode({ iss: url, aud: CLIENT.id, sub: "noor", nonce: login.get("nonce"), iat, exp: iat + 300 })}`;
    return {
      token_type: "Bearer",
      access_token: "access",
      id_token: `${body}.${sign("sha256", Buffer.from(body), privateKey).toString("base64url")}`,
    };
  }

  async function respond(request: IncomingMessage): Promise<object | string> {
    const { pathname, searchParams } = new URL(request.url ?? "", url);
    if (pathname === "/authorize") return consentPage(searchParams);
    if (pathname === "/token") return redeem(request);
    if (pathname === "/keys")
      return { keys: [{ ...publicKey.export({ format: "jwk" }), kid: "one", alg: "RS256", use: "sig" }] };
    return {
      issuer: url,
      authorization_endpoint: `${url}/authorize`,
      token_endpoint: `${url}/token`,
      jwks_uri: `${url}/keys`,
      id_token_signing_alg_values_supported: ["RS256"],
    };
  }

  const server = createServer((request, response) => {
    void respond(request).then((body) => {
      if (typeof body === "string") response.writeHead(200, { "Content-Type": "text/html" }).end(body);
      else
        response
          .writeHead("error" in body ? 400 : 200, { "Content-Type": "application/json" })
          .end(JSON.stringify(body));
    });
  }).listen(0, "127.0.0.1");
  await once(server, "listening");
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  return { url, close: () => server.close() };
}
