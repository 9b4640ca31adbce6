// The form that creates a token. Its preview is compared with the server's lookup of the result.
import assert from "node:assert/strict";
import type { Page } from "playwright-core";
import { GetSealStatusResponseSchema } from "../src/gen/tenure/v1/seal_pb";
import { commandIn, control, declining, field, fill, gone, see, submit } from "./harness/browser";
import { fact } from "./harness/forms";
import { replaceResponse } from "./harness/responses";
import { ADMIN_POLICY, type Context, MEMBER_PASSWORD, test } from "./harness/runner";

const inDialog = (page: Page, label: string) => fact(page, label).and(page.locator("dialog dd"));
const policiesIn = (page: Page, label = "Policies") => inDialog(page, label).locator(".badge").allInnerTexts();

/** Submits the form, and returns the server's lookup of the new token. */
async function create(t: Context, page: Page): Promise<Record<string, unknown>> {
  await submit(page, "Create");
  const accessor = await inDialog(page, "Accessor").innerText();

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
  await see(inDialog(page, "Expires in"), /^(30m|29m).*with your token/);
  assert.deepEqual(await policiesIn(page), ["default", "team"]);
  await inDialog(page, "Confined").waitFor();
  await t.inspect(page, "token-create");

  await field(page, "Include the default policy").uncheck();
  await gone(inDialog(page, "Policies").getByText("default"));
  assert.match(await commandIn(page.getByRole("dialog")), / -no-default-policy\b/);
  const confined = await create(t, page);
  assert.deepEqual([confined.policies, confined.confined], [["team"], true]);
  assert.deepEqual(await policiesIn(page), ["team"]);
  await inDialog(page, "Confined").waitFor();
  await see(inDialog(page, "Expires in"), /with your token/);
  await t.inspect(page, "token-created");
  assert.match(await declining(page, () => page.keyboard.press("Escape")), /again/);
  await submit(page, "Done");

  await control(page, "Create token").click();
  await fill(page, { Policies: "", TTL: "10m30s" });
  await see(inDialog(page, "Identity policies"), "issuers");
  await gone(inDialog(page, "Confined"));
  assert.deepEqual((await create(t, page)).identity_policies, await policiesIn(page, "Identity policies"));
  await see(inDialog(page, "Expires in"), /^10m[^,]*$/);
  await submit(page, "Done");

  for (const [clusterVersion, warning] of [
    [9, "The cluster version is below 10"],
    [0, "The cluster version could not be read"],
  ] as const) {
    await replaceResponse(page, "GetSealStatus", GetSealStatusResponseSchema, { status: { ha: { clusterVersion } } });
    await control(page, "Create token").click();
    await see(page, warning);
    await see(inDialog(page, "Identity policies"), "issuers");
    await gone(inDialog(page, "Confined"));
    await t.inspect(page, "token-create-unconfined");
    await submit(page, "Cancel");
  }
});

test("token creation: a root token, and one that never expires, each need a choice", {}, async (t) => {
  const page = await t.signIn(t.cluster.rootToken, "tokens");
  const button = control(page.getByRole("dialog"), "Create");
  await control(page, "Create token").click();
  await fill(page, { Policies: "team", TTL: "" });
  await see(inDialog(page, "Expires in"), "32d");

  await fill(page, { Policies: "team, ROOT", TTL: "0h" });
  await see(inDialog(page, "Expires in"), "Never");
  await fill(page, { Policies: "", TTL: "" });
  assert(await button.isDisabled());
  await field(page, "Create a root token").check();
  assert(await button.isDisabled());
  await field(page, "Let it never expire").check();
  await t.inspect(page, "token-create-root");

  const created = await create(t, page);
  assert.deepEqual([created.policies, created.expire_time], [["root"], null]);
  await see(inDialog(page, "Expires in"), "Never");
  await t.cluster.write("auth/token/revoke-accessor", { accessor: created.accessor });
});

test("token creation: a root token that expires must give a new one a TTL", {}, async (t) => {
  const { auth } = await t.cluster.write("auth/token/create", { ttl: "1h" });
  const page = await t.signIn(auth.client_token, "tokens");
  await control(page, "Create token").click();
  await fill(page, { TTL: "" });
  await see(page, "Enter a TTL.");
  await field(page, "Create a root token").check();

  await gone(field(page, "Let it never expire"));
  assert(await control(page.getByRole("dialog"), "Create").isDisabled());
});

test("token creation: it needs no right to list tokens", {}, async (t) => {
  const token = await t.cluster.tokenWith("minter", `path "auth/token/create" { capabilities = ["update"] }`);
  const page = await t.signIn(token, "tokens");
  await control(page, "Create token").click();

  assert.deepEqual((await create(t, page)).policies, ["default", "minter"]);
});
