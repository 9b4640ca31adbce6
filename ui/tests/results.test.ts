// The results of generated forms: those that are shown only once stay, and the others follow their input.
import assert from "node:assert/strict";
import type { Page } from "playwright-core";
import { control, declining, field, fill, gone, see, submit, tab } from "./harness/browser";
import { copy, fact } from "./harness/forms";
import { test } from "./harness/runner";

const result = (page: Page) => page.getByRole("region", { name: "Result" });

/** Checks that a link, a repeated submit and a sign-out each ask first. */
async function assertGuarded(page: Page, repeat?: string): Promise<void> {
  const ways = [() => control(page, "Policies").click(), () => control(page, "Sign out").click()];

  for (const leave of repeat ? [...ways, () => submit(page, repeat)] : ways)
    assert.match(await declining(page, leave), /cannot be shown again/);
}

test("results: an unwrapped secret and a rewrapped token survive a second request", {}, async (t) => {
  const page = await t.admin("tools");
  await fill(page, { Data: '{"password": "only-copy"}' });
  assert.match(await declining(page, () => tab(page, "Unwrap")), /unsaved/);
  await submit(page, "Wrap");
  let token = await copy(page, "token");

  for (const [task, member] of [
    ["Rewrap", "token"],
    ["Unwrap", "password"],
  ] as const) {
    await tab(page, task);
    await fill(page, { Token: token });
    await submit(page, task);
    await result(page).waitFor();
    await assertGuarded(page, task);

    await submit(page, task);
    await see(page.getByRole("alert"), "wrapping token is not valid");
    await fill(page, { Token: "another" });
    await t.inspect(page, `result-${member}`);
    token = await copy(page, member);
    await gone(page.getByText("shown only once"));
  }

  assert.equal(token, "only-copy");
});

test("results: secret IDs, wrapped responses and TOTP seeds are not discarded uncopied", {}, async (t) => {
  await t.cluster.write("sys/auth/once", { type: "approle" });
  await t.cluster.write("auth/once/role/app", {});
  await t.cluster.write("sys/mounts/once-totp", { type: "totp" });

  const page = await t.admin("auth/once/?item=app&task=generate-secret-id");
  await control(page.locator("form"), "Generate secret ID").dblclick({ delay: 120 });
  await result(page).waitFor();
  await assertGuarded(page, "Generate secret ID");
  await copy(page, "secret_id");
  assert.equal((await t.cluster.read<{ keys: string[] }>("auth/once/role/app/secret-id?list=true")).keys.length, 1);

  await tab(page, "Get role ID");
  await page.getByText("More options").click();
  await fill(page, { "Wrapping TTL": "5m" });
  await submit(page, "Get role ID");
  await result(page).waitFor();
  await assertGuarded(page);

  await page.goto(`${t.cluster.nodes[0].url}/ui/engines/once-totp/?new=1`);
  await fill(page, { Name: "vpn", Issuer: "Example", "Account name": "mika" });
  await field(page, "Generate").check();
  await submit(page, "Create key");
  await result(page).waitFor();
  await assertGuarded(page);
});

test("results: a verification goes with its input, and a deleted key cannot encrypt", {}, async (t) => {
  await t.cluster.write("sys/mounts/stale", { type: "transit" });
  await t.cluster.write("stale/keys/orders", {});
  await t.cluster.write("stale/keys/orders/config", { deletion_allowed: true });
  const { hmac } = (await t.cluster.write<{ hmac: string }>("stale/hmac/orders", { input: btoa("paid") })).data;

  const page = await t.admin("engines/stale/?item=orders&task=verify");
  await fill(page, { Input: "paid", HMAC: hmac });
  await submit(page, "Verify");
  await see(result(page), "Yes");
  await fill(page, { Input: "unpaid" });
  await gone(result(page));

  await tab(page, "Encrypt");
  await fill(page, { Plaintext: "card" });
  await t.cluster.send("DELETE", "stale/keys/orders");
  await submit(page, "Encrypt");
  await see(page.getByRole("alert"), "does not exist");
  await assert.rejects(t.cluster.read("stale/keys/orders"));

  await page.reload();
  await see(page, "Not found");
  assert.equal(await control(page, "Encrypt").count(), 0);
  await t.inspect(page, "item-missing");
});

test("results: harmless values are shown, with their units and labels", {}, async (t) => {
  await t.cluster.write("sys/mounts/plain", { type: "pki" });
  const page = await t.admin("engines/plain/?tab=configuration");
  await page.locator("details.folded > summary").last().click();
  await see(fact(page, "Safety buffer"), "72h");

  for (const [view, name, shown] of [
    ["engines/plain/?tab=all-operations&operation=GET+config/auto-tidy", "Safety buffer", "72h"],
    ["settings?tab=all-operations&operation=GET+rekey/init", "Progress", "0"],
    ["settings?tab=all-operations&operation=GET+seal-status", "Type", /^[a-z]+$/],
  ] as const) {
    await page.goto(`${t.cluster.nodes[0].url}/ui/${view}`);
    await submit(page, "Read");
    await see(fact(page, name), shown);
    assert.equal(await page.getByRole("button", { name: /^Reveal/ }).count(), 0, view);
  }

  await page.route("**/v1/sys/seal-status", (route) => route.fulfill({ json: { undeclared: "maybe-secret" } }));
  await submit(page, "Read");
  await control(page, "Reveal undeclared").waitFor();
  await page.unrouteAll();

  await page.goto(`${t.cluster.nodes[0].url}/ui/engines/secret/`);
  await see(page, "Check-and-set required");
});

test("results: a refusal is shown, and keeps what was typed", {}, async (t) => {
  const page = await t.admin("settings?tab=configuration&task=unlock-a-user");
  await fill(page, { "Mount accessor": "userpass", "Alias identifier": "mika" });
  await submit(page, "Unlock a user");
  await see(page.getByRole("alert"), "no auth method");

  await page.goto(`${t.cluster.nodes[0].url}/ui/auth/userpass/?item=mika&edit=1`);
  await fill(page, { "Token TTL": "17m" });
  await page.route("**/v1/**", (route) => route.fulfill({ status: 500, json: { errors: ["storage failed"] } }));
  await submit(page, "Save");
  await see(page.getByRole("alert"), "storage failed");
  assert.equal(await field(page, "Token TTL").inputValue(), "17m");

  await page.goto("about:blank");
  await page.unrouteAll();
  await page.goto(`${t.cluster.nodes[0].url}/ui/engines?new=1&type=pki`);
  await fill(page, { Path: "typed" });
  assert.match(await declining(page, () => page.getByRole("button", { name: /^transit/ }).click()), /unsaved/);
  assert.equal(await field(page, "Path").inputValue(), "typed");
});
