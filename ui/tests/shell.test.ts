import assert from "node:assert/strict";
import { control, field, gone, see } from "./harness/browser";
import { test } from "./harness/runner";
import { until } from "./harness/servers";

test("shell: an unknown address has its own page", {}, async (t) => {
  const page = await t.member("no-such-page");
  await see(page, "Page not found");
  await t.inspect(page, "not-found");
});

test("shell: the keyboard reaches a secret and leaves a dialog", {}, async (t) => {
  const page = await t.member("secrets");
  await control(page, "secret/team/").waitFor();
  await page.keyboard.press("/");
  await page.keyboard.type("datab");
  await control(page, "secret/team/database").waitFor();
  for (const key of ["Tab", "ArrowDown", "Enter"]) await page.keyboard.press(key, { delay: 50 });
  await control(page, "Reveal password").waitFor();
  await control(page, "CLI").focus();
  await page.keyboard.press("Enter");
  await see(page.getByRole("dialog"), "tenure kv get secret/team/database");
  await page.keyboard.press("Escape");
  await gone(page.getByRole("dialog"));
  assert.equal(await page.evaluate(() => document.activeElement?.textContent), "CLI");
});

test("shell: the session dialog sets the theme, and renews and revokes the token", {}, async (t) => {
  const { auth } = await t.cluster.write("auth/token/create", {
    policies: ["team"],
    ttl: "1h",
    display_name: "visitor",
  });
  const page = await t.signIn(auth.client_token, "secrets");
  await page.getByRole("button", { name: "token-visitor" }).click();
  await control(page, "Revoke token").waitFor();
  await t.inspect(page, "session");
  await field(page, "Theme").selectOption("dark");
  assert.equal(await page.evaluate(() => getComputedStyle(document.body).backgroundColor), "rgb(20, 23, 25)");
  await control(page, "Renew token").click();
  const lookUp = () => t.cluster.write("auth/token/lookup", { token: auth.client_token });
  await until("the token is renewed", async () => (await lookUp()).data.last_renewal_time);
  await control(page, "Revoke token").click();
  await control(page, "Revoke and sign out").click();
  await control(page, "Sign in").waitFor();
  await assert.rejects(lookUp());
});

test("shell: a phone has a menu", {}, async (t) => {
  const page = await t.member("secrets");
  await page.setViewportSize({ width: 390, height: 800 });
  await control(page, "Menu").click();
  await control(page, "Tools").click();
  await control(page, "Unwrap").waitFor();
  await gone(control(page, "Compare"));
});
