// Signing in to a namespace, and the checks that keep its requests out of the root.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import type { Route } from "playwright-core";
import { parseNamespace } from "../src/lib/namespace";
import { commandIn, control, declining, field, fill, gone, MARKUP, see, setHidden, submit } from "./harness/browser";
import { CLIENT, startProvider } from "./harness/oidc-provider";
import { type Context, test } from "./harness/runner";
import { Cluster } from "./harness/servers";
import { addUser, isIn, logIn, open, PASSWORD, SECRET_VIEW, tenantTest, tenantToken } from "./harness/tenants";

/** Requires a code for the logins of a type in every namespace. Returns a function that computes the user's. */
async function requireCode({ cluster }: Context, mount: string, name: string): Promise<() => string> {
  const { type, accessor } = await cluster.read(`shop/sys/auth/${mount}`);
  const { id } = (await cluster.write("shop/identity/entity", { name })).data;
  await cluster.write("shop/identity/entity-alias", { name, canonical_id: id, mount_accessor: accessor });

  const { method_id } = (await cluster.write("identity/mfa/method/totp", { method_name: "phone", issuer: "Acme" }))
    .data;
  await cluster.write("identity/mfa/login-enforcement/all", { mfa_method_ids: [method_id], auth_method_types: [type] });

  const { data } = await cluster.write<{ url: string }>("shop/identity/mfa/method/totp/admin-generate", {
    method_id,
    entity_id: id,
  });
  const key = new URL(data.url).searchParams.get("secret") ?? "";

  return () => execFileSync("oathtool", ["--totp", "--base32", key], { encoding: "utf8" }).trim();
}

test("namespaces: paths are normalized, and malformed ones are rejected", { quick: true }, () => {
  for (const text of ["", " ", "/", "root", "/root/"]) assert.equal(parseNamespace(text), "", text);
  for (const text of ["a/b.c", "/a/b.c/", " a/b.c "]) assert.equal(parseNamespace(text), "a/b.c/", text);

  for (const text of ["..", "a/../b", "a//b", ".a", "a.", "a b", "a,b", "é", "a\nb", "a".repeat(65), "a/".repeat(9)])
    assert.equal(parseNamespace(text), undefined, text);
});

tenantTest("a token opens its own namespace, and no sibling", { quick: true }, async (t) => {
  const { client_token } = await tenantToken(t, "shop/");
  const page = await t.visit("vault/auth?namespace=bank");
  await fill(page, { Token: client_token });
  await submit(page, "Sign in");
  await see(page, "The token belongs to shop.");

  await fill(page, { Namespace: "" });
  await page.keyboard.press("Enter");
  await isIn(page, "shop");

  // A tab outside the token's subtree must not end the shared session.
  const other = await page.context().newPage();
  for (const path of ["tokens", "tokens?namespace=bank", "tokens?namespace=shop/missing"]) {
    await open(t, other, path);
    await see(other, "You cannot open this namespace");
  }

  await open(t, other, "");
  await isIn(other, "shop");
  await control(other, "kv/").waitFor();
});

tenantTest("a token that cannot look itself up needs the field", {}, async (t) => {
  await t.cluster.write("shop/sys/policies/acl/kv", { policy: 'path "kv/*" { capabilities = ["read"] }' });
  const { auth } = await t.cluster.write("shop/auth/token/create", { policies: ["kv"], no_default_policy: true });

  const page = await t.visit("secrets");
  await fill(page, { Token: auth.client_token });
  await submit(page, "Sign in");
  await see(page, "Enter the token's namespace.");

  await fill(page, { Namespace: "shop" });
  await submit(page, "Sign in");
  await isIn(page, "shop");
  await control(page, "kv/").waitFor();
});

tenantTest("a login and its inherited MFA stay in the namespace where they began", {}, async (t) => {
  await addUser(t, "shop/");
  const code = await requireCode(t, "staff", "ana");

  const page = await t.visit("mfa");
  await fill(page, { Namespace: "shop", Username: "ana", Password: PASSWORD });
  assert.equal(await commandIn(page), "tenure login -namespace=shop -method=userpass -path=staff username=ana");
  await t.inspect(page, "namespace-sign-in");

  await page.route("**/login/ana", (route) => fill(page, { Namespace: "bank" }).then(() => route.fallback()));
  await submit(page, "Sign in");
  await see(page, "You are signing in to shop");
  await fill(page, { "Code for phone": code() });
  await submit(page, "Verify");
  await isIn(page, "shop");

  await page.getByRole("row").getByRole("link").click();
  await see(page, "belongs to an ancestor namespace");
  await gone(control(page, "Delete"));

  const operator = await t.signIn(t.cluster.rootToken, "mfa?tab=enforcements&item=all");
  await see(operator, "also cover the users of descendant namespaces");
});

for (const inState of [true, false]) {
  tenantTest(`OIDC and MFA work with namespace_in_state=${inState}`, {}, async (t) => {
    const provider = await startProvider();
    t.origins.add(provider.url);

    try {
      const callback = `${t.cluster.nodes[0].url}/ui/vault/auth/sso/oidc/callback${inState ? "" : "?namespace=shop"}`;
      await t.cluster.write("shop/sys/auth/sso", { type: "oidc", config: { listing_visibility: "unauth" } });
      await t.cluster.write("shop/auth/sso/role/all", {
        allowed_redirect_uris: [callback],
        user_claim: "sub",
        token_policies: ["admin"],
      });
      await t.cluster.write("shop/auth/sso/config", {
        oidc_discovery_url: provider.url,
        oidc_client_id: CLIENT.id,
        oidc_client_secret: CLIENT.secret,
        default_role: "all",
        namespace_in_state: inState,
      });
      const code = await requireCode(t, "sso", "noor");

      const page = await t.visit(`${SECRET_VIEW}?namespace=shop/eu`);
      await fill(page, { Namespace: "shop" });
      await page.getByLabel("Then open this page in shop/eu").check();
      await control(page, "Continue to your provider").click();
      await control(page, "Deny").click();
      await see(page, "The provider rejected the sign-in");

      await control(page, "Continue to your provider").click();
      await control(page, "Approve").waitFor();
      assert.equal(new URL(page.url()).searchParams.get("state")?.endsWith(",ns=shop"), inState);
      await control(page, "Approve").click();
      await fill(page, { "Code for phone": code() });
      await submit(page, "Verify");

      await control(page, "Reveal password").click();
      await see(page, "value-of-eu");
    } finally {
      provider.close();
    }
  });
}

tenantTest("a session outlasts an unknown destination, and a screen outlasts a failed check", {}, async (t) => {
  await addUser(t, "shop/");
  const page = await t.visit("secrets?namespace=shop/missing");
  await fill(page, { Namespace: "shop" });
  await page.getByLabel("Then open this page").check();
  await logIn(page);
  await control(page, "Open your token's namespace").click();
  await control(page, "kv/").waitFor();

  await page.route("**/ListNamespaces", (route) => route.fulfill({ status: 404 }));
  await Promise.all([
    page.waitForResponse("**/ListNamespaces"),
    setHidden(page, true).then(() => setHidden(page, false)),
  ]);
  await control(page, "kv/").click();
  await control(page, "app").waitFor();
});

tenantTest("a draft returns after a new login in an ancestor", {}, async (t) => {
  await addUser(t, "");
  const page = await t.visit(`${SECRET_VIEW}?tab=edit&namespace=shop`);
  const stay = page.getByLabel("Then open this page in shop");
  await fill(page, { Namespace: "" });
  await stay.check();
  await logIn(page);
  await control(page, "Reveal and edit password").click();
  await fill(page, { "Value of password": "unsaved" });

  await t.cluster.write("sys/leases/revoke-prefix/auth/staff");
  await see(page, "This tab keeps your unsaved changes");
  await fill(page, { Namespace: "" });
  assert(await stay.isChecked());
  await t.inspect(page, "namespace-sign-in-draft");

  await stay.uncheck();
  assert.match(await declining(page, () => logIn(page)), /discards your unsaved changes/);

  await stay.check();
  await logIn(page);
  assert.equal(await field(page, "Value of password").inputValue(), "unsaved");
  await isIn(page, "shop");
});

tenantTest("nothing is sent to a server that would ignore the namespace", { quick: true }, async (t) => {
  const failures: Record<string, (route: Route) => Promise<void>> = {
    "cannot be checked": (route) => route.fulfill({ headers: { "grpc-status": "12" } }),
    "cannot be used: rejected": (route) =>
      route.fulfill({ headers: { "grpc-status": "9", "grpc-message": "rejected" } }),
    "A proxy removes": (route) =>
      route.continue({ headers: { ...route.request().headers(), "x-vault-namespace": "" } }),
  };

  const page = await t.signIn(t.cluster.rootToken, "secrets");
  const sent = new Set<string>();
  page.on("request", (request) => {
    const headers = request.headers();
    if (headers["x-vault-namespace"])
      sent.add(`${request.url().split("/").pop()} ${headers["x-vault-token"] ?? "without a token"}`);
  });

  for (const [message, respond] of Object.entries(failures)) {
    await page.route("**/CheckNamespaceSupport", respond);
    await open(t, page, "policies?namespace=shop");
    await see(page, message);
  }

  await control(page, "Sign out").click();
  await control(page, "Userpass").click();
  await logIn(page);
  await see(page, "A proxy removes");
  assert.deepEqual([...sent], ["CheckNamespaceSupport without a token"]);
});

test("namespaces: a malformed link does not open the root", {}, async (t) => {
  const page = await t.admin("secrets");

  for (const value of ["..", encodeURIComponent(MARKUP), "&namespace=shop"]) {
    await open(t, page, `secrets?namespace=${value}`);
    await see(page, "This link has an invalid namespace");
  }

  await control(page, "Open the console").click();
  await isIn(page, "root");
});

test("namespaces: a node can be unsealed from a namespace's link", {}, async (t) => {
  const fresh = await Cluster.uninitialized(t.cluster.binary, 1);

  try {
    const { keys } = JSON.parse(await fresh.send("POST", "sys/init", { secret_shares: 1, secret_threshold: 1 })) as {
      keys: [string];
    };
    const page = await t.visit("secrets?namespace=shop", fresh.nodes[0]);
    await fill(page, { "Key share": keys[0] });
    assert.doesNotMatch(await commandIn(page), /namespace/);

    await submit(page, "Submit share");
    assert.equal(await field(page, "Namespace").inputValue(), "shop");
  } finally {
    await fresh.stop();
  }
});
