// The session across tabs, its renewal, and the drafts that outlast it.
import assert from "node:assert/strict";
import type { Page } from "playwright-core";
import { control, everythingIn, field, fill, gone, see, submit } from "./harness/browser";
import { type Context, test } from "./harness/runner";
import { until } from "./harness/servers";

async function newTab(t: Context, beside: Page, path: string): Promise<Page> {
  const page = await beside.context().newPage();
  await page.goto(`${t.cluster.nodes[0].url}/ui/${path}`);
  return page;
}

async function logIn(t: Context, page: Page, name: string): Promise<void> {
  await t.cluster.write(`auth/userpass/users/${name}`, { password: "pw", token_policies: ["admin"] });
  await control(page, "Userpass").click();
  await fill(page, { Username: name, Password: "pw" });
  await submit(page, "Sign in");
  await see(page, `userpass-${name}`);
}

async function revokeSession(t: Context, page: Page): Promise<void> {
  await t.cluster.write("auth/token/revoke", {
    token: await page.evaluate(() => sessionStorage.getItem("tenure.token")),
  });
  await page.evaluate(() => document.dispatchEvent(new Event("visibilitychange")));
  await see(page, "expired or was revoked");
}

test("session: tabs share a sign-in, and a sign-out ends even an unloaded tab", { quick: true }, async (t) => {
  const first = await t.visit("secrets");
  const waiting = await newTab(t, first, "secrets/secret/team/database");
  await control(waiting, "Token").waitFor();
  await logIn(t, first, "tabby");
  await control(waiting, "Reveal password").click();
  const unloaded = await newTab(t, first, "tokens");
  await see(unloaded, "userpass-tabby");
  await unloaded.goto(`${t.cluster.nodes[0].url}/v1/sys/seal-status`);
  const token = (await first.evaluate(() => sessionStorage.getItem("tenure.token"))) ?? "";
  assert(!JSON.stringify(await first.context().storageState()).includes(token));

  await control(first, "Sign out").click();
  await control(waiting, "Sign in").waitFor();
  await unloaded.goto(`${t.cluster.nodes[0].url}/ui/tokens`);
  await control(unloaded, "Sign in").waitFor();
  for (const page of [first, waiting, unloaded])
    assert.doesNotMatch(await everythingIn(page), new RegExp(`team-password|${token}`));
});

test("session: activity renews the token, and an idle session does not", {}, async (t) => {
  const token = await t.cluster.tokenWith("typist", "# Only the default policy.", { ttl: "1h" });
  const page = await t.signIn(token, "secrets");
  await page.clock.install();
  await page.reload();
  await see(page, /\d[mh].* left/);
  let renewals = 0;
  page.on("request", (request) => (renewals += Number(request.url().endsWith("/renew-self"))));
  await page.keyboard.press("Shift");
  await page.clock.runFor(3000);
  // The console must not repeat this short increment.
  await t.cluster.write("auth/token/renew", { token, increment: "20m" });
  await page.clock.fastForward("05:00");
  await see(page, /^(1\d|20)m.* left/);
  await page.clock.runFor(3000);
  assert.equal(renewals, 0);
  await page.keyboard.press("Shift");
  await until(
    "the token is renewed",
    async () => Number((await t.cluster.write("auth/token/lookup", { token })).data.ttl) > 3000,
  );
});

test("session: a draft returns only to the same identity, and not after a sign-out", {}, async (t) => {
  await t.cluster.write("secret/data/drafted", { data: { host: "one" } });
  const page = await t.visit("secrets/secret/drafted?tab=edit");
  const draft = async () => {
    await control(page, "Reveal and edit host").click();
    await field(page, "Value of host").fill("unsaved-value");
  };
  const isGone = async () => {
    await control(page, "Reveal and edit host").waitFor();
    assert(await control(page, "Review changes").isDisabled());
  };
  await logIn(t, page, "author");
  await draft();
  await revokeSession(t, page);
  await see(page, "This tab keeps your unsaved changes");
  assert.doesNotMatch(await everythingIn(page), /unsaved-value/);
  await t.inspect(page, "sign-in-draft");
  await t.cluster.write("secret/data/drafted", { data: { host: "one", port: "1" } });
  // The first lookup verifies the new token. The next ones identify the draft's author.
  let lookups = 0;
  await page.route("**/lookup-self", (route) =>
    ++lookups > 1 && lookups < 5 ? route.fulfill({ status: 500, json: { errors: ["failed"] } }) : route.fallback(),
  );
  await logIn(t, page, "author");
  assert.equal(await field(page, "Value of host").inputValue(), "unsaved-value");
  await see(page, "Someone else saved version 2");

  await revokeSession(t, page);
  await logIn(t, page, "stranger");
  await isGone();
  await draft();
  await control(page, "Sign out").click();
  await logIn(t, page, "stranger");
  await isGone();
});

test("session: the drafts of every editor and shown-once results survive a seal", { cluster: true }, async (t) => {
  const node = await t.cluster.standby();
  const drafts = [
    ["secrets/secret/?new=1", "Key 1"],
    ["policies?view=new", "Name"],
    ["auth/userpass/?item=mika&edit=1", "Token TTL"],
  ] as const;
  const opened = [];
  for (const [path, label] of drafts) {
    const page = await t.admin(path, node);
    await field(page, label).fill("90m");
    opened.push({ page, label });
  }

  const results = [];
  for (const [path, opener, action, reveal] of [
    ["tokens", "Create token", "Create", "Reveal token"],
    ["cluster", "Create join token", "Create join token", "Reveal join token"],
  ] as const) {
    const page = await t.admin(path, node);
    await control(page, opener).click();
    await control(page.getByRole("dialog"), action).click();
    await control(page, reveal).waitFor();
    results.push({ page, reveal });
  }

  await node.kill();
  await node.start();
  for (const { page } of [...opened, ...results]) await see(page, "until the node is unsealed");
  await t.cluster.heal();
  for (const { page, label } of opened) {
    await gone(page.getByText("This node is sealed"));
    assert.equal(await field(page, label).inputValue(), "90m");
  }
  for (const { page, reveal } of results) await control(page, reveal).waitFor();
});

test(
  "session: a tab that missed a sign-in takes the new identity, and a rejected token ends every tab",
  {},
  async (t) => {
    const first = await t.visit("secrets");
    await logIn(t, first, "alice");
    const away = await newTab(t, first, "tools");
    await see(away, "userpass-alice");
    await away.goto(`${t.cluster.nodes[0].url}/v1/sys/seal-status`);
    await first.evaluate(() => sessionStorage.clear());
    await first.reload();
    await logIn(t, first, "bob");
    await away.goto(`${t.cluster.nodes[0].url}/ui/tools`);
    await see(away, "userpass-bob");

    const callback = await newTab(t, first, "vault/auth/oidc/oidc/callback?state=a&code=b");
    await see(callback, "not started in this tab");
    await see(await newTab(t, first, "tools"), "userpass-bob");
    assert.equal(await callback.evaluate(() => sessionStorage.getItem("tenure.token")), null);

    // This tab cannot learn of the revocation from the server.
    await away.route("**/*", (route) => route.abort());
    await t.cluster.write("auth/token/revoke", {
      token: await first.evaluate(() => sessionStorage.getItem("tenure.token")),
    });
    await first.reload();
    await see(away, "expired or was revoked");
  },
);
