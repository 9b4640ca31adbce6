import assert from "node:assert/strict";
import { commandIn, control, everythingIn, field, gone, MARKUP, see } from "./harness/browser";
import { startDirectory } from "./harness/ldap-directory";
import { CLIENT, startProvider } from "./harness/oidc-provider";
import { MEMBER_PASSWORD, test } from "./harness/runner";
import { Cluster } from "./harness/servers";

test("entry: a password signs in to the requested view, and signing out leaves nothing", { quick: true }, async (t) => {
  const page = await t.visit("secrets/secret/team/database");
  await control(page, "Userpass").click();
  await field(page, "Username").fill("mika");
  await field(page, "Password").fill("wrong");
  await page.keyboard.press("Enter");
  await see(page.getByRole("alert"), /invalid username or password/);
  assert.equal(await commandIn(page), "tenure login -method=userpass username=mika");
  await t.inspect(page, "sign-in");
  const urls: string[] = [];
  page.on("request", (request) => urls.push(request.url()));
  await field(page, "Password").fill(MEMBER_PASSWORD);
  await control(page, "Sign in").click();
  await control(page, "Sign out").waitFor();
  await page.reload();
  await control(page, "Reveal password").click();
  await see(page, "team-password");

  const token = await page.evaluate(() => sessionStorage.getItem("tenure.token"));
  assert(token);
  assert(!JSON.stringify([urls, await page.context().storageState()]).includes(token));
  await control(page, "Sign out").click();
  await control(page, "Sign in").waitFor();
  assert.doesNotMatch(await everythingIn(page), new RegExp(`team-password|${token}`));
});

test("entry: unusable tokens are rejected with the reason", {}, async (t) => {
  const page = await t.visit("");
  await control(page, "Token").click();
  const limited = (await t.cluster.write("auth/token/create", { num_uses: 5 })).auth.client_token;
  for (const [token, reason] of [
    ["unknown", "unknown, expired or revoked"],
    ["tö ken", "printable ASCII"],
    [limited, "use limit"],
  ] as const) {
    await field(page, "Token").fill(token);
    await control(page, "Sign in").click();
    await see(page.getByRole("alert"), reason);
  }
  await page.route("**/tenure.v1.TokenService/*", (route) => route.fulfill({ status: 403 }));
  await field(page, "Token").fill("unknown");
  await control(page, "Sign in").click();
  await see(page.getByRole("alert"), "could not be verified");
});

test("entry: a token without the default policy can read its secrets", {}, async (t) => {
  const { auth } = await t.cluster.write("auth/token/create", { policies: ["team"], no_default_policy: true });
  const page = await t.signIn(auth.client_token, "secrets/secret/team/");
  await control(page, "database").click();
  await control(page, "Reveal password").click();
  await see(page, "team-password");
});

test("entry: LDAP signs in with a directory's password and groups", {}, async (t) => {
  const directory = await startDirectory();
  await t.cluster.write("sys/auth/ldap", { type: "ldap" });
  try {
    await t.cluster.write("auth/ldap/config", directory.config);
    await t.cluster.write("auth/ldap/groups/ops", { policies: ["team"] });
    const page = await t.visit("secrets/secret/team/");
    await control(page, "LDAP").click();
    await field(page, "Username").fill("zoë");
    await field(page, "Password").fill("wrong");
    await control(page, "Sign in").click();
    await see(page.getByRole("alert"), "nvalid credentials");
    await field(page, "Password").fill("user-password");
    await control(page, "Sign in").click();
    await control(page, "database").waitFor();
  } finally {
    directory.close();
    await t.cluster.send("DELETE", "sys/auth/ldap");
  }
});

test("entry: OIDC signs in through the provider, with Vault's callback path", {}, async (t) => {
  const provider = await startProvider();
  t.origins.add(provider.url);
  const callback = `${t.cluster.nodes[0].url}/ui/vault/auth/corp/sso/oidc/callback`;
  await t.cluster.write("sys/auth/corp/sso", {
    type: "oidc",
    description: MARKUP,
    config: { listing_visibility: "unauth" },
  });
  try {
    await t.cluster.write("auth/corp/sso/role/staff", {
      allowed_redirect_uris: [callback],
      user_claim: "sub",
      token_policies: ["team"],
    });
    await t.cluster.write("auth/corp/sso/config", {
      oidc_discovery_url: provider.url,
      oidc_client_id: CLIENT.id,
      oidc_client_secret: CLIENT.secret,
      default_role: "staff",
    });
    const page = await t.visit("secrets/secret/team/");
    await control(page, "Continue to your provider").click();
    await control(page, "Deny").click();
    await see(page.getByRole("alert"), `The provider rejected the sign-in: ${MARKUP}`);
    await t.inspect(page, "sign-in-oidc");

    await control(page, "Continue to your provider").click();
    const response = (await control(page, "Approve").getAttribute("href")) ?? "";
    const other = await t.visit(response.replace(/^.*?\/ui\//, ""));
    await see(other, "not started in this tab");
    // A tab with a login in progress also rejects the response to another login.
    await control(other, "Continue to your provider").click();
    await control(other, "Approve").waitFor();
    await other.goto(response);
    await see(other, "not started in this tab");

    await control(page, "Approve").click();
    await control(page, "database").waitFor();
    await see(page, "noor");
    assert.equal(page.url(), `${t.cluster.nodes[0].url}/ui/secrets/secret/team/`);
  } finally {
    provider.close();
    await t.cluster.send("DELETE", "sys/auth/corp/sso");
  }
});

test("entry: secrets leave the page when the token is revoked", {}, async (t) => {
  const { auth } = await t.cluster.write("auth/token/create", { policies: ["team"] });
  const page = await t.signIn(auth.client_token, "secrets/secret/team/database");
  await control(page, "Reveal password").click();
  await t.cluster.write("auth/token/revoke", { token: auth.client_token });
  await see(page, "expired or was revoked");
  assert.doesNotMatch(await everythingIn(page), new RegExp(`team-password|${auth.client_token}`));
});

test("entry: a revoked token is noticed at the next request", {}, async (t) => {
  const { auth } = await t.cluster.write("auth/token/create", { policies: ["team"] });
  const page = await t.signIn(auth.client_token, "no-requests");
  await see(page, /\dd.* left/);
  await t.cluster.write("auth/token/revoke", { token: auth.client_token });
  await control(page, "Compare").click();
  await see(page, "expired or was revoked");
});

test("entry: a session outlasts a sleep if another client has renewed its token", {}, async (t) => {
  const token = await t.cluster.tokenWith("sleeper", "# Only the default policy.", { ttl: "1h" });
  const page = await t.signIn(token, "secrets");
  await t.cluster.write("auth/token/renew", { token, increment: "9h30m" });
  await page.clock.setSystemTime(Date.now() + 2 * 3600_000);
  await see(page, /9h \d+m left/);
});

test("entry: secrets leave the page when the token expires, even without a connection", {}, async (t) => {
  const { auth } = await t.cluster.write("auth/token/create", { policies: ["team"], ttl: "10m" });
  const page = await t.signIn(auth.client_token, "secrets/secret/team/database");
  await page.clock.install();
  await page.reload();
  await control(page, "Reveal password").click();
  await see(page, /\dm.* left/);
  await page.context().setOffline(true);
  await page.clock.fastForward("08:30");
  await see(page, "about to expire");
  await page.clock.fastForward("01:40");
  await see(page, "Your token has expired");
  assert.doesNotMatch(await everythingIn(page), new RegExp(`team-password|${auth.client_token}`));
});

test("entry: key holders unseal a node", { cluster: true, quick: true }, async (t) => {
  const node = await t.cluster.standby();
  const page = await t.member("secrets/secret/team/database", node);
  await control(page, "Reveal password").click();
  await node.kill();
  await node.start();
  await see(page, "This node is sealed");
  assert.doesNotMatch(await everythingIn(page), /team-password/);
  const submit = async (share = "") => {
    await field(page, "Key share").fill(share);
    await control(page, "Submit share").click();
  };
  await submit("not a share");
  await page.getByRole("alert").waitFor();
  await submit(t.cluster.unsealKeys[0]);
  await see(page, "1 of 2 key shares");
  await t.inspect(page, "unseal");
  await control(page, "Start over").click();
  await see(page, "0 of 2 key shares");
  await submit(t.cluster.unsealKeys[2]);
  await see(page, "1 of 2 key shares");
  await submit(t.cluster.unsealKeys[1]);
  await control(page, "Reveal password").waitFor();
});

test("entry: an uninitialized node shows what to do", {}, async (t) => {
  const fresh = await Cluster.uninitialized(t.cluster.binary, 1);
  try {
    const page = await t.visit("", fresh.nodes[0]);
    await see(page, "This node is not initialized");
    await t.inspect(page, "uninitialized");
    assert.match(fresh.shell(await commandIn(page)), /Unseal Key 1/i);
    await gone(page.getByText("not initialized"));
    await see(page, "0 of 3 key shares");
  } finally {
    await fresh.stop();
  }
});
