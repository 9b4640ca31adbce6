// The form that creates a token. Its preview is compared with the server's lookup of the result.
import assert from "node:assert/strict";
import type { Locator, Page } from "playwright-core";
import { commandIn, control, declining, field, fill, gone, see, submit } from "./harness/browser";
import { ADMIN_POLICY, type Context, MEMBER_PASSWORD, test } from "./harness/runner";

const fact = (page: Page, label: string): Locator =>
  page.getByRole("dialog").locator(`.facts > div:has(dt:text-is("${label}")) dd`);

const policiesIn = (page: Page, label = "Policies") => fact(page, label).locator(".badge").allInnerTexts();

/** Submits the form, and returns the server's lookup of the new token. */
async function create(t: Context, page: Page): Promise<Record<string, unknown>> {
  await submit(page, "Create");
  const accessor = await fact(page, "Accessor").innerText();

  return (await t.cluster.write("auth/token/lookup-accessor", { accessor })).data;
}

test("token creation: the form and the result show the effective policies and expiry", {}, async (t) => {
  const credentials = { password: MEMBER_PASSWORD };
  await t.cluster.write("auth/userpass/users/issuer", { ...credentials, token_ttl: "30m30s" });
  const { client_token } = (await t.cluster.write("auth/userpass/login/issuer", credentials)).auth;
  const { entity_id } = (await t.cluster.write("auth/token/lookup", { token: client_token })).data;
  await t.cluster.write("sys/policies/acl/issuers", { policy: ADMIN_POLICY });
  await t.cluster.write("identity/group/name/issuers", { policies: ["issuers"], member_entity_ids: [entity_id] });

  const page = await t.signIn(client_token, "policies/team");
  await control(page.getByRole("main"), "Tokens").click();
  await control(page, "Create token").click();
  assert.equal(await field(page, "Policies").inputValue(), "team");
  await see(fact(page, "Expires in"), /^(30m|29m).*with your token/);
  assert.deepEqual(await policiesIn(page), ["default", "team"]);
  await fact(page, "Confined").waitFor();
  await t.inspect(page, "token-create");

  await field(page, "Include the default policy").uncheck();
  await gone(fact(page, "Policies").getByText("default"));
  assert.match(await commandIn(page.getByRole("dialog")), / -no-default-policy\b/);
  const confined = await create(t, page);
  assert.deepEqual([confined.policies, confined.confined], [["team"], true]);
  assert.deepEqual(await policiesIn(page), ["team"]);
  await fact(page, "Confined").waitFor();
  await see(fact(page, "Expires in"), /with your token/);
  await t.inspect(page, "token-created");
  assert.match(await declining(page, () => page.keyboard.press("Escape")), /again/);
  await submit(page, "Done");

  await control(page, "Create token").click();
  await fill(page, { Policies: "", TTL: "10m30s" });
  await see(fact(page, "Identity policies"), "issuers");
  await gone(fact(page, "Confined"));
  assert.deepEqual((await create(t, page)).identity_policies, await policiesIn(page, "Identity policies"));
  await see(fact(page, "Expires in"), /^10m[^,]*$/);
});

test("token creation: a root token, and one that never expires, each need a choice", {}, async (t) => {
  const page = await t.signIn(t.cluster.rootToken, "tokens");
  const button = control(page.getByRole("dialog"), "Create");
  await control(page, "Create token").click();
  await fill(page, { Policies: "team", TTL: "" });
  await see(fact(page, "Expires in"), "32d");

  await fill(page, { Policies: "team, ROOT", TTL: "0h" });
  await see(fact(page, "Expires in"), "Never");
  await fill(page, { Policies: "", TTL: "" });
  assert(await button.isDisabled());
  await field(page, "Create a root token").check();
  assert(await button.isDisabled());
  await field(page, "Let it never expire").check();
  await t.inspect(page, "token-create-root");

  const created = await create(t, page);
  assert.deepEqual([created.policies, created.expire_time], [["root"], null]);
  await see(fact(page, "Expires in"), "Never");
  await t.cluster.write("auth/token/revoke-accessor", { accessor: created.accessor });
});

test("token creation: it needs no right to list tokens", {}, async (t) => {
  const token = await t.cluster.tokenWith("minter", `path "auth/token/create" { capabilities = ["update"] }`);
  const page = await t.signIn(token, "tokens");
  await control(page, "Create token").click();

  assert.deepEqual((await create(t, page)).policies, ["default", "minter"]);
});
