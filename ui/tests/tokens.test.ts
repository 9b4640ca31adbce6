import assert from "node:assert/strict";
import type { Page } from "playwright-core";
import { control, field, gone, MARKUP, scrollFrameMilliseconds, see } from "./harness/browser";
import { type Context, test } from "./harness/runner";
import { until } from "./harness/servers";

const SERVICE_POLICY = `
  path "auth/token/create" { capabilities = ["update"] }
  path "sys/leases/grant/*" { capabilities = ["update"] }`;

/** Creates a token that can have children and leases. */
async function create(
  t: Context,
  name: string,
  parent?: string,
  options: object = {},
): Promise<{ client_token: string; accessor: string }> {
  if (!parent) await t.cluster.write("sys/policies/acl/service", { policy: SERVICE_POLICY });
  return (
    await t.cluster.write(
      "auth/token/create",
      { display_name: name, policies: ["service"], ttl: "1h", ...options },
      parent,
    )
  ).auth;
}

const row = (page: Page, name: string) =>
  page
    .getByRole("table", { name: "Tokens" })
    .getByRole("row")
    .filter({ hasText: `token-${name}` });
const isValid = (t: Context, token: string) =>
  t.cluster.send("GET", "auth/token/lookup-self", undefined, token).then(
    () => true,
    () => false,
  );

test("tokens: a revocation is previewed, and covers the whole tree", { quick: true }, async (t) => {
  const deploy = await create(t, "deploy");
  const worker = await create(t, "worker", deploy.client_token);
  await create(t, "job", worker.client_token);
  await t.cluster.write("sys/leases/grant/queue/jobs", {}, worker.client_token);
  await t.cluster.write("sys/leases/grant/queue/unrelated", {});
  const page = await t.signIn(t.cluster.rootToken, "tokens?policy=service");
  await see(row(page, "deploy"), "2 descendants");
  await t.inspect(page, "tokens");

  await control(page, "Revoke token-deploy").click();
  const dialog = page.getByRole("dialog");
  await see(dialog, "This revokes 3 tokens and 1 lease");
  await see(dialog, "queue/jobs/");
  await see(dialog, "Batch tokens, and leases that your token cannot list, are missing");
  await see(dialog, `tenure token revoke -accessor=${deploy.accessor}`);
  await t.inspect(page, "tokens-revoke");
  await control(dialog, "Revoke").click();
  await gone(row(page, "job").filter({ hasNotText: "Revoked" }));
  assert.equal(await isValid(t, worker.client_token), false);
});

test("tokens: revoke-entity previews, revokes and reports the remaining access", {}, async (t) => {
  const policy = `
    path "identity/entity/*" { capabilities = ["read", "list"] }
    path "auth/token/create*" { capabilities = ["update", "sudo"] }
    path "auth/token/revoke-entity" { capabilities = ["update", "sudo"] }`;
  const password = "a password for the test";
  const logIn = async () => (await t.cluster.write("auth/userpass/login/departing", { password })).auth;
  const confirm = async (page: Page) => {
    await field(page, "Type revoke to confirm").fill("revoke");
    await control(page.getByRole("dialog"), "Revoke").click();
  };

  const { accessor } = await t.cluster.read("sys/auth/userpass");
  const { id } = (await t.cluster.write<{ id: string }>("identity/entity", { name: "departing" })).data;
  await t.cluster.write("identity/entity-alias", { name: "departing", mount_accessor: accessor, canonical_id: id });
  await t.cluster.write("sys/policies/acl/departing", { policy });
  await t.cluster.write("auth/userpass/users/departing", { password, token_policies: ["departing"] });

  const login = await logIn();
  const child = await create(t, "laptop", login.client_token, { policies: ["default"] });
  const orphan = await create(t, "pipeline", login.client_token, { policies: ["default"], no_parent: true });

  const page = await t.admin("identity?tab=entities&item=departing");
  const dialog = page.getByRole("dialog");
  await control(page, "Revoke tokens").click();
  await see(dialog, "It covers 2 service tokens");
  await see(dialog, `tenure token revoke -entity=${id}`);
  await t.inspect(page, "entity-revoke");
  assert(await isValid(t, child.client_token));

  await confirm(page);
  await see(dialog, "This person or service can log in again");
  await see(dialog, orphan.accessor);
  await see(dialog, "AppRole secret IDs");
  await t.inspect(page, "entity-revoked");
  assert.equal(await isValid(t, child.client_token), false);
  assert(await isValid(t, orphan.client_token));

  await control(dialog, "Done").click();
  await gone(dialog);

  // The entity revokes its own tokens from a token's page, while the preview gets no response.
  const own = await t.signIn((await logIn()).client_token, "tokens");
  let requests = 0;
  await own.route("**/RevokeEntity", (route) => (requests++ === 0 ? undefined : route.fallback()));
  await control(own, "Revoke entity's tokens").click();
  await until("the preview is requested", () => requests > 0);
  await see(own, "This includes your own token");

  await confirm(own);
  await see(own, "The entity's tokens were revoked, including yours.");
  await see(own, orphan.accessor);
});

test("tokens: a revocation names earlier entities, and its result disables the entity", {}, async (t) => {
  const credentials = { password: "a password for the test" };
  const loginPath = "auth/userpass/login/moved";
  await t.cluster.write("auth/userpass/users/moved", credentials);
  const first = (await t.cluster.write(loginPath, credentials)).auth;

  // The login moves from its generated entity to a shared one, and then to its own.
  const { accessor } = await t.cluster.read("sys/auth/userpass");
  const alias = { name: "moved", mount_accessor: accessor };
  const generated = (
    await t.cluster.write<{ name: string }>("identity/lookup/entity", {
      alias_name: "moved",
      alias_mount_accessor: accessor,
    })
  ).data;
  const shared = (await t.cluster.write("identity/entity", { name: "shared-desk" })).data;
  const own = (await t.cluster.write<{ id: string; name: string }>("identity/entity")).data;
  for (const { id } of [shared, own]) await t.cluster.write("identity/entity-alias", { ...alias, canonical_id: id });
  await t.cluster.write("identity/entity-alias", { ...alias, name: "colleague", canonical_id: shared.id });

  const page = await t.admin(`identity?tab=entities&item=${own.name}`);
  const dialog = page.getByRole("dialog");
  await control(page, "Revoke tokens").click();
  await see(dialog, "Revoke the tokens of moved?");
  await field(page, "Type revoke to confirm").fill("revoke");
  await control(dialog, "Revoke").click();
  await see(field(dialog, "Earlier entities whose tokens were also revoked"), generated.name);
  await see(field(dialog, "Related entities that keep their tokens"), "shared-desk");
  await control(dialog, "Disable").waitFor();
  await t.inspect(page, "entity-earlier");
  assert.doesNotMatch(await dialog.innerText(), /`|disabled=true/);
  assert.equal(await isValid(t, first.client_token), false);

  const meanwhile = (await t.cluster.write(loginPath, credentials)).auth;
  await control(dialog, "Disable").click();
  await see(dialog, "Disable moved?");
  await page.route("**/RevokeEntity", (route) => route.abort());
  await control(dialog, "Disable").click();
  await see(dialog, "The entity is disabled, but revoking its tokens again failed");

  await page.unroute("**/RevokeEntity");
  await control(dialog, "Disable").click();
  await see(dialog, "This entity is disabled");
  await assert.rejects(t.cluster.write(loginPath, credentials));

  await t.cluster.write(`identity/entity/id/${own.id}`, { disabled: false });
  assert.equal(await isValid(t, meanwhile.client_token), false);
});

test("tokens: revocations, orphans, renewals and expiries appear live", {}, async (t) => {
  const top = await create(t, "top");
  const names = ["cut", "parent", "renewed"] as const;
  const [cut, parent, renewed] = await Promise.all(names.map((name) => create(t, name, top.client_token)));
  assert(cut && parent && renewed);
  await create(t, "below", cut.client_token);
  await create(t, "survivor", parent.client_token);
  const page = await t.admin("tokens?policy=service");
  await see(page, /^Live$/);
  const first = await row(page, "renewed").innerText();
  await until("the countdown moves", async () => (await row(page, "renewed").innerText()) !== first);

  await t.cluster.write("auth/token/revoke-accessor", { accessor: cut.accessor });
  await see(row(page, "below"), "Revoked");
  await t.cluster.write("auth/token/revoke-orphan", { token: parent.client_token });
  await gone(row(page, "parent"));
  assert.doesNotMatch(await row(page, "survivor").innerText(), /Revoked/);

  await t.cluster.write("auth/token/renew", { token: renewed.client_token, increment: "1s" });
  await gone(row(page, "renewed").filter({ hasNotText: "Expired" }));
});

test("tokens: an administrator creates, inspects and renews a token", {}, async (t) => {
  const page = await t.admin("tokens");
  await control(page, "Create token").click();
  await field(page, "Name").fill("it's mine");
  await field(page, "Policies").fill(`default, ${MARKUP}`);
  await field(page, "TTL").fill("soon");
  await see(page, `-display-name='it'\\''s mine'`);
  await control(page, "Create").click();
  await page.getByRole("dialog").getByRole("alert").waitFor();
  await field(page, "TTL").fill("10m");
  await control(page, "Create").click();
  await control(page, "Reveal token").click();
  const token = await page.getByRole("dialog").locator("code").first().innerText();
  assert(await isValid(t, token));
  await t.inspect(page, "tokens-created");
  await control(page, "Done").click();
  assert(!(await page.content()).includes(token));

  await field(page, "Search names, roles, entities, policies, accessors").fill(token);
  await see(page, "No token matches");
  assert(!page.url().includes(token));
  await field(page, "Search names, roles, entities, policies, accessors").fill("injected");
  await page.waitForURL(/search=injected/);
  await page.getByRole("link", { name: "token-it-s-mine" }).click();
  await see(page, "This token has no descendants.");
  await see(page, MARKUP);
  await control(page, "Renew").click();
  await field(page, "New TTL").fill("5h30m");
  await control(page.getByRole("dialog"), "Renew").click();
  await see(page, /^5h 29m$/);
  await t.inspect(page, "token");
});

test("tokens: a member sees only its own token", {}, async (t) => {
  const page = await t.signIn(
    await t.cluster.tokenWith("viewer", "# Only the default policy.", { meta: { note: MARKUP } }),
    "tokens",
  );
  await see(page, "Listing other tokens requires");
  await see(page, `note=${MARKUP}`);
  assert.equal(await control(page, "Create token").count(), 0);
  await t.inspect(page, "tokens-member");
  await page.goto(`${t.cluster.nodes[0].url}/ui/tokens/${(await create(t, "other")).accessor}`);
  await see(page, "Your token does not allow this");
  await control(page, "Tokens").first().click();
  await control(page, "Revoke").click();
  await see(page, "This includes your own token");
  await see(page, "This revokes at least 1 token");
  await see(page, "this token's descendants are missing too");
  await field(page, "Type revoke to confirm").fill("revoke");
  await control(page.getByRole("dialog"), "Revoke").click();
  await control(page, "Sign in").waitFor();
});

/** Creates a tree of `count` tokens, and opens the list. Returns the time until its first rows, in milliseconds. */
async function openLargeTree(
  t: Context,
  count: number,
): Promise<{ page: Page; milliseconds: number; revoke: () => Promise<void> }> {
  const fleet = await create(t, "fleet");
  await t.cluster.repeat(count - 1, (index) => create(t, `host-${String(index).padStart(5, "0")}`, fleet.client_token));
  const page = await t.admin("leases");
  const start = performance.now();
  await control(page, "Tokens").click();
  await page.getByRole("table", { name: "Tokens" }).getByRole("link").first().waitFor();
  const milliseconds = performance.now() - start;
  await gone(page.getByText("so far"));
  await page.getByRole("button", { name: "Children of token-fleet" }).click();
  const revoke = async () => {
    await field(page, "Search names, roles, entities, policies, accessors").fill("token-fleet");
    await control(page, "Revoke token-fleet").click();
    await see(page, `This revokes ${count.toLocaleString("en-US")} tokens`);
    await field(page, "Type revoke to confirm").fill("revoke");
    await control(page.getByRole("dialog"), "Revoke").click();
    await see(page, "Revoked token-fleet.");
  };
  return { page, milliseconds, revoke };
}

test("tokens: a tree of several pages is complete, and renders only its visible rows", {}, async (t) => {
  const { page, revoke } = await openLargeTree(t, 700);
  await see(row(page, "fleet"), "699 descendants");
  await row(page, "host-00000").waitFor();
  assert((await page.getByRole("row").count()) < 100);
  await field(page, "Search names, roles, entities, policies, accessors").fill("host-00698");
  await row(page, "host-00698").getByRole("link").click();
  await page.getByRole("definition").getByRole("link").last().click();
  await see(row(page, "fleet"), "699 descendants");
  await revoke();
});

test("benchmark: a tree of 10,000 tokens", { only: "benchmark" }, async (t) => {
  const { page, milliseconds, revoke } = await openLargeTree(t, 10_000);
  const frame = await scrollFrameMilliseconds(page);
  console.log(
    `10,000 tokens: first rows after ${milliseconds.toFixed(0)} ms; 95% of frames within ${frame.toFixed(1)} ms`,
  );
  await revoke();
  assert(milliseconds < 1000, "the first rows took longer than a second");
});

test("tokens: a token is found by its role, its entity, a group's policy or its value", {}, async (t) => {
  await t.cluster.write("sys/auth/machines", { type: "approle" });
  await t.cluster.write("auth/machines/role/nightly-backup", { role_id: "nightly" });
  const { secret_id } = (
    await t.cluster.write("auth/machines/role/nightly-backup/secret-id", { metadata: '{"role":"forged"}' })
  ).data;
  const { auth } = await t.cluster.write("auth/machines/login", { role_id: "nightly", secret_id });
  await create(t, "impostor", undefined, { meta: { role_name: "nightly-backup" } });
  const id = (await t.cluster.write("auth/token/lookup", { token: auth.client_token })).data.entity_id as string;
  await t.cluster.write(`identity/entity/id/${id}`, { name: "backup-robot" });
  await t.cluster.write("identity/group/name/robots", { policies: ["archive"], member_entity_ids: [id] });
  const page = await t.admin("tokens?policy=archive");
  const found = page.getByRole("row").filter({ hasText: auth.accessor.slice(0, 8) });
  await see(found, "+ archive");
  await control(page, "All tokens").click();
  await control(found, "backup-robot (nightly)").waitFor();
  await t.inspect(page, "tokens-roles");
  for (const search of ["nightly-backup", "backup-robot"]) {
    await page.reload();
    await page.getByRole("searchbox").fill(search);
    await see(page, /^1 of /);
    await see(found, "nightly-backup");
  }
  const urls: string[] = [];
  page.on("request", (request) => urls.push(request.url()));
  await page.getByRole("searchbox").fill(auth.client_token);
  await control(page, "Look it up as a token").click();
  await control(page.getByRole("dialog"), "backup-robot (nightly)").waitFor();
  await t.inspect(page, "token-lookup");
  await control(page, "Open token").click();
  await page.waitForURL(new RegExp(auth.accessor));
  assert(!urls.join().includes(auth.client_token));
  await control(page, "Tokens").first().click();
  await control(page, "Look up token").click();
  await field(page.getByRole("dialog"), "Token").fill(`hvs.${"x".repeat(24)}`);
  await control(page, "Look up").click();
  await see(page.getByRole("alert"), "unknown, expired or revoked");
});

test("tokens: a slow count is labelled as an estimate, and can be completed", {}, async (t) => {
  await t.cluster.write("auth/token/roles/counted", {});
  for (let batch = 0; batch < 22; batch++)
    await Promise.all(Array.from({ length: 50 }, () => t.cluster.write("auth/token/create/counted", { ttl: "1h" })));
  const page = await t.signIn(t.cluster.rootToken, "tokens");
  const group = page.getByRole("row").filter({ hasText: "auth/token/create/counted" });

  // The second page never arrives.
  let requests = 0;
  await page.route("**/CountTokens", (route) => (++requests === 2 ? undefined : route.fallback()));
  await control(page, "Count tokens").click();
  await see(page, "This is an estimate");
  const estimate = Number((await group.getByText("~").innerText()).replace(/\D/g, ""));
  assert.ok(Math.abs(estimate - 1100) < 300, String(estimate));
  await t.inspect(page, "tokens-counts");

  await control(page, "Count exactly").click();
  await gone(group.filter({ hasText: "~" }));
  await control(page, "By role").click();
  await see(group, "1,100");

  await t.cluster.write("sys/leases/revoke-prefix/auth/token/create/counted", {});
});

test("tokens: a child expires with its parent, also after a renewal", {}, async (t) => {
  const parent = await create(t, "short-lived", undefined, { ttl: "20m" });
  const child = await create(t, "dependent", parent.client_token, { policies: ["default"], ttl: "5m" });
  const soon = /^1\dm/;

  const page = await t.admin(`tokens/${child.accessor}`);
  await control(page, "Renew").click();
  await field(page, "New TTL").fill("8h");
  await control(page.getByRole("dialog"), "Renew").click();
  await see(page, /Renewed for 8h, but it expires in 1\dm/);
  await see(page.getByRole("main").getByRole("definition"), soon);
  await t.inspect(page, "token-capped");

  // The parent does not have this policy, so it is not in the list.
  await t.cluster.write("sys/policies/acl/only-child", { policy: "# Empty." });
  const admin = await create(t, "brief-admin", undefined, { policies: ["admin"], ttl: "20m" });
  await create(t, "filtered", admin.client_token, { policies: ["only-child"], ttl: "8h" });
  await see(row(await t.admin("tokens?policy=only-child"), "filtered"), soon);

  await see((await t.signIn(child.client_token, "tokens")).locator(".account"), soon);
});

test("tokens: those of a disabled entity are marked", {}, async (t) => {
  const credentials = { password: "a password for the test" };
  await t.cluster.write("auth/userpass/users/suspended", credentials);
  const { auth } = await t.cluster.write("auth/userpass/login/suspended", credentials);
  const { entity_id } = (await t.cluster.write("auth/token/lookup", { token: auth.client_token })).data;
  await t.cluster.write(`identity/entity/id/${String(entity_id)}`, { disabled: true });

  const page = await t.admin("tokens?search=suspended");
  await see(page.getByRole("row").filter({ hasText: "userpass-suspended" }), "Entity disabled");
  await t.inspect(page, "tokens-disabled");
  await page.getByRole("link", { name: "userpass-suspended" }).click();
  await see(page, "every request with this token is denied");
  await t.inspect(page, "token-disabled");
});
