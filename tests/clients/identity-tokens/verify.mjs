// Verifies a token with jose, and prints its subject. Usage: verify.mjs ISSUER AUDIENCE < TOKEN
import { readFileSync } from "node:fs";
import { createRemoteJWKSet, jwtVerify } from "jose";

const [issuer, audience] = process.argv.slice(2);
const discovery = await (await fetch(`${issuer}/.well-known/openid-configuration`)).json();
const keys = createRemoteJWKSet(new URL(discovery.jwks_uri));
const { payload } = await jwtVerify(readFileSync(0, "utf8"), keys, { issuer, audience });
process.stdout.write(payload.sub);
