// What every screen shares: the guard for unsaved input, and the server's warnings.
import assert from "node:assert/strict";
import type { Route } from "playwright-core";
import { control, declining, field, gone, see, seeInViewport, submit } from "./harness/browser";
import { whileSealed } from "./harness/responses";
import { MEMBER_PASSWORD, test } from "./harness/runner";
import { editValue, put } from "./harness/secrets";

test("guard: signing out asks about unsaved input, in this tab and in another", { quick: true }, async (t) => {
  await put(t, "guarded", { password: "first" });
  const page = await t.admin("secrets/secret/guarded?tab=edit");
  await editValue(page, "password", () => "mine");
  assert.match(await declining(page, () => control(page, "Sign out").click()), /unsaved changes/);

  const other = await page.context().newPage();
  await other.goto(`${t.cluster.nodes[0].url}/ui/secrets`);
  await control(other, "secret/").waitFor();
  assert.match(await declining(other, () => control(other, "Sign out").click()), /Another tab/);
  assert.equal(await field(page, "Value of password").inputValue(), "mine");

  await control(other, "Sign out").click();
  await control(page, "Sign in").waitFor();
});

test("guard: every sign-out asks about another tab's draft, also a held one", {}, async (t) => {
  await t.cluster.write("auth/userpass/users/leaver", { password: MEMBER_PASSWORD, token_policies: ["admin"] });
  const { auth } = await t.cluster.write("auth/userpass/login/leaver", { password: MEMBER_PASSWORD });
  const page = await t.signIn(auth.client_token, "policies?view=new");
  await field(page, "Name").fill("unfinished");

  const other = await page.context().newPage();
  const asks = async (action: string) =>
    assert.match(await declining(other, () => submit(other, action)), /Another tab/);
  const { accessor } = (await t.cluster.write("auth/token/lookup", { token: auth.client_token })).data;
  await other.goto(`${t.cluster.nodes[0].url}/ui/tokens/${String(accessor)}`);
  await control(other, "Revoke").click();
  await see(other, "This includes your own token");
  await asks("Revoke");

  await whileSealed(page, () => whileSealed(other, () => asks("Sign out")));
  assert.equal(await field(page, "Name").inputValue(), "unfinished");
});

test("guard: a dialog asks before it discards input, and keeps it if its secret goes", {}, async (t) => {
  await put(t, "annotated", { a: "b" });
  const page = await t.admin("secrets/secret/annotated?tab=metadata");
  await control(page, "Edit metadata").click();
  await field(page, "Custom metadata value 1").fill("ann");
  await declining(page, () => page.keyboard.press("Escape"));
  await declining(page, () => control(page, "Cancel").click());
  await control(page, "Save").click();
  await see(page.getByRole("dialog"), "has a value without a key");

  await t.cluster.send("DELETE", "secret/metadata/annotated");
  await see(page, "There is no secret at this path");
  await field(page, "Custom metadata key 1").fill("owner");
  await control(page, "Save").click();
  await see(page.getByRole("dialog"), "renamed, deleted or replaced this secret");
});

test("guard: the warnings of a write stay in view, from gRPC, a body or a header", {}, async (t) => {
  const page = await t.admin("namespaces");
  const reports = page.locator(".reports");
  await control(page, "New namespace").click();
  await field(page, "Name").fill("warned");
  await control(page, "Create namespace").click();
  await gone(page.getByRole("dialog"));
  await see(reports, /ancestor/);
  await t.inspect(page, "warning");
  await t.cluster.send("DELETE", "sys/namespaces/warned");
  await control(page, "Secrets").click();
  await gone(reports);

  await put(t, "warned", Object.fromEntries(Array.from({ length: 40 }, (_, index) => [`key${index}`, "value"])));
  await page.goto(`${t.cluster.nodes[0].url}/ui/secrets/secret/warned`);
  await page.route("**/v1/secret/delete/warned", (route) =>
    route.fulfill({ status: 204, headers: { "X-Tenure-Warning": "a warning in a header" } }),
  );
  await control(page, "Delete").click();
  await control(page.getByRole("dialog"), "Delete").click();
  await gone(page.getByRole("dialog"));
  await control(page, "Reveal key39").click();
  await seeInViewport(page, "a warning in a header");

  const { auth } = await t.cluster.write("auth/token/create", {
    policies: ["team"],
    ttl: "1h",
    explicit_max_ttl: "1h",
  });
  const capped = await t.signIn(auth.client_token, "secrets");
  await capped.getByTitle("Your session").click();
  await capped.route("**/renew-self", async (route) =>
    route.fulfill({ response: await route.fetch({ postData: { increment: "2h" } }) }),
  );
  await control(capped, "Renew token").click();
  await see(capped.getByRole("dialog").locator(".reports"), /TTL/);
  await t.inspect(capped, "warning-in-dialog");
});

test("guard: a draft outlasts the deletion of its namespace", {}, async (t) => {
  await t.cluster.write("sys/namespaces/fleeting");
  const page = await t.admin("policies?view=new&namespace=fleeting");
  await field(page, "Name").fill("unfinished");
  await see(page, "The policy is valid.");

  await t.cluster.send("DELETE", "sys/namespaces/fleeting");
  await field(page, "Policy").fill("# mine");
  await see(page, /The namespace fleeting (is being deleted|does not exist)/);
  assert.equal(await field(page, "Policy").inputValue(), "# mine");
});

test("guard: an error is reported after its view has closed", {}, async (t) => {
  const page = await t.admin("policies?view=new");
  await field(page, "Name").fill("abandoned");
  const held = new Promise<Route>((resolve) => void page.route("**/WritePolicy", resolve));
  await control(page, "Save").click();
  const write = await held;

  await control(page, "Secrets").click();
  await control(page, "secret/").waitFor();
  await write.abort();
  await see(page.locator(".reports"), "The server did not respond.");
});
