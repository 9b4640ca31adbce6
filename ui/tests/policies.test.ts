import assert from "node:assert/strict";
import type { Page } from "playwright-core";
import { control, field, gone, MARKUP, see } from "./harness/browser";
import { type Context, test } from "./harness/runner";

const RULES = `path "secret/data/shop/*" {\n  capabilities = ["read"]\n}\n\npath "secret/data/shop/keys" {\n  capabilities = ["deny"]\n}\n`;

const result = (page: Page, path: string) =>
  page
    .getByRole("listitem")
    .filter({ has: page.getByText(path, { exact: true }) })
    .first();
const stored = async (t: Context, name: string) =>
  (await t.cluster.read<{ policy: string }>(`sys/policies/acl/${encodeURIComponent(name)}`)).policy;

const save = (page: Page) => control(page, "Save").click();

test("policies: the editor reports errors by line, and tests an unsaved draft", { quick: true }, async (t) => {
  await t.cluster.write("sys/policies/acl/shop", { policy: RULES });
  const page = await t.admin("policies");
  await control(page, "shop").click();
  await field(page, "Paths").fill("secret/data/shop/api\nsecret/data/shop/keys\nsys/seal");
  await see(result(page, "secret/data/shop/keys"), "Decided by secret/data/shop/keys in shop. Line 5");
  await see(result(page, "sys/seal"), "No rule in shop matches");

  await field(page, "Policy").fill(RULES.replace('"deny"', JSON.stringify(MARKUP)));
  await see(page.getByRole("alert"), /line 6.*unknown capability.*<img src=x/);
  assert(await control(page, "Save").isDisabled());
  await control(page, "Go to line 6").click();
  const selected = await field(page, "Policy").evaluate((area: HTMLTextAreaElement) =>
    area.value.slice(area.selectionStart, area.selectionEnd),
  );
  assert.equal(selected, `${JSON.stringify(MARKUP)}]`);
  await t.inspect(page, "policy-error");

  const changed = RULES.replace('"deny"', '"read", "update"');
  await field(page, "Policy").fill(changed);
  await see(result(page, "secret/data/shop/keys"), "With the saved policy: deny");
  assert.equal(await stored(t, "shop"), RULES);
  await t.inspect(page, "policy");
  await save(page);
  await see(page, "Saved shop.");
  await gone(page.getByRole("dialog"));
  assert.equal(await stored(t, "shop"), changed);
});

test("policies: saving does not silently replace another person's change", {}, async (t) => {
  await t.cluster.write("sys/policies/acl/contested", { policy: RULES });
  const page = await t.admin("policies/contested");
  await field(page, "Policy").fill("# mine");
  await t.cluster.write("sys/policies/acl/contested", { policy: "# theirs" });
  await save(page);
  await see(page, "Someone changed this policy");
  assert.equal(await field(page, "The stored policy").inputValue(), "# theirs");
  assert.equal(await stored(t, "contested"), "# theirs");
  await control(page, "Overwrite").click();
  await see(page, "Saved contested.");
  assert.equal(await stored(t, "contested"), "# mine");

  await field(page, "Policy").fill("# mine\n");
  await t.cluster.send("DELETE", "sys/policies/acl/contested");
  await save(page);
  await see(page, "Someone deleted this policy");
  await assert.rejects(stored(t, "contested"));
  await t.cluster.write("sys/policies/acl/contested", { policy: "# mine" });

  await page.goto(`${t.cluster.nodes[0].url}/ui/policies?view=new`);
  await field(page, "Name").fill("Contested");
  await save(page);
  await see(page, "A policy with this name exists");
  assert.equal(await stored(t, "contested"), "# mine");
});

test("policies: a name with markup is created, listed and deleted", {}, async (t) => {
  const page = await t.admin("policies");
  await control(page, "New policy").click();
  await field(page, "Name").fill(MARKUP);
  await save(page);
  await page.getByRole("heading", { name: MARKUP, level: 1 }).waitFor();
  await control(page, "Policies").first().click();
  await control(page, MARKUP).waitFor();
  await t.inspect(page, "policies");
  await control(page, MARKUP).click();
  await control(page, "Delete").click();
  await control(page.getByRole("dialog"), "Delete").click();
  await control(page, "default").waitFor();
  await assert.rejects(stored(t, MARKUP));
});

test("policies: the tester explains another token's access, and keeps a pasted token out of the URL", {}, async (t) => {
  const { accessor } = (await t.cluster.write<{ accessor: string }>("auth/token/lookup", { token: t.tokens.member }))
    .data;
  const page = await t.admin("policies?view=access&paths=secret/data/team/database");
  await field(page, "Accessor").fill(t.tokens.member);
  await page.getByRole("alert").waitFor();
  assert(!page.url().includes(t.tokens.member));
  await field(page, "Accessor").fill(accessor);
  await see(page, "Decided by secret/data/team/* in team.");
  await see(page, `tenure token capabilities -accessor=${accessor} -explain secret/data/team/database`);
  await t.inspect(page, "access");

  await page.goto(`${t.cluster.nodes[0].url}/ui/policies?view=new`);
  await field(page, "Paths").fill("secret/data/team/database");
  await field(page, "Combined with").selectOption("token");
  await field(page, "Accessor").fill(accessor);
  await see(page, "Decided by secret/data/team/* in draft, team.");
});

test("policies: a member learns why it is denied, and cannot edit", {}, async (t) => {
  const page = await t.member("policies");
  await see(page.getByRole("table"), "secret/data/team/*");
  await field(page, "Paths").fill("secret/data/team/database\nsecret/data/finance/ledger");
  await see(result(page, "secret/data/team/database"), "Decided by secret/data/team/*.");
  await see(result(page, "secret/data/finance/ledger"), "No rule matches this path.");
  assert.equal(await control(page, "New policy").count(), 0);
  await t.inspect(page, "access-member");

  const reader = await t.signIn(
    await t.cluster.tokenWith("auditor", `path "sys/policies/acl/*" { capabilities = ["read"] }`),
    "policies/team",
  );
  await see(reader, "Read-only");
  assert.equal(await field(reader, "Policy").isEditable(), false);
  assert.equal(await control(reader, "Save").or(control(reader, "Delete")).count(), 0);
});

test("policies: saving asks before users lock themselves out", {}, async (t) => {
  const rules = 'path "sys/policies/acl/*" { capabilities = ["read", "update"] }';
  const page = await t.signIn(await t.cluster.tokenWith("own", rules), "policies/own");
  await field(page, "Policy").fill(`${rules}\n# harmless`);
  await save(page);
  await see(page, "Saved own.");
  await field(page, "Policy").fill(rules.replace(', "update"', ""));
  await save(page);
  await see(page.getByRole("dialog"), "unable to edit it again");
  await t.inspect(page, "policy-lockout");
  assert.match(await stored(t, "own"), /update/);
  await control(page, "Save anyway").click();
  await gone(page.getByRole("dialog"));
  assert.doesNotMatch(await stored(t, "own"), /update/);
});

test("policies: a new policy keeps its test paths when it is saved", {}, async (t) => {
  const page = await t.admin("policies?view=new");
  await field(page, "Name").fill("Tested");
  await field(page, "Paths").fill("secret/data/team/database");
  await save(page);
  await page.getByRole("heading", { name: "tested", level: 1 }).waitFor();
  await see(page, "Decided by secret/data/team/* in tested.");
});

test("policies: deleting needs no read, and the Tokens button no list of accessors", {}, async (t) => {
  await t.cluster.write("sys/policies/acl/unreadable", { policy: RULES });
  const policy = `
    path "sys/policies/acl/unreadable" { capabilities = ["delete"] }
    path "sys/policies/acl/issuer" { capabilities = ["read"] }
    path "auth/token/create" { capabilities = ["update"] }`;
  const page = await t.signIn(await t.cluster.tokenWith("issuer", policy), "policies/unreadable");
  await control(page, "Delete").click();
  await control(page.getByRole("dialog"), "Delete").click();
  await see(page, "Deleted unreadable");
  await assert.rejects(stored(t, "unreadable"));

  await page.goto(`${t.cluster.nodes[0].url}/ui/policies/issuer`);
  await control(page.getByRole("main"), "Tokens").click();
  await page.waitForURL(/tokens\?policy=issuer/);
});
