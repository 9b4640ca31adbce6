// What generated forms do when a save could store something other than the user meant.
import assert from "node:assert/strict";
import { control, field, fill, gone, paste, see, submit, tab } from "./harness/browser";
import { test } from "./harness/runner";

test("saving: an edit is shown, split at commas, and merged with another person's", { quick: true }, async (t) => {
  const path = "auth/userpass/users/merged";
  await t.cluster.write(path, { password: "pw", token_policies: ["team", "admin"], token_ttl: "1h" });
  const page = await t.admin("auth/userpass/?item=merged&edit=1");
  await fill(page, { "Token policies 3": "default, no-such" });
  await see(page, 'No policy is named "no-such"');
  assert.deepEqual(await page.getByRole("region", { name: "Your changes" }).locator("ins").allTextContents(), [
    "default",
    "no-such",
  ]);
  assert.equal(await field(page, "Password").getAttribute("autocomplete"), "new-password");
  await t.cluster.write(path, { token_policies: ["team"], token_ttl: "2h" });
  await submit(page, "Save");
  await control(page, "Edit").click();
  const merged = await t.cluster.read(path);
  assert.deepEqual([merged.token_policies, merged.token_ttl], [["team", "default", "no-such"], 7200]);

  await fill(page, { "Token TTL": "3h", "Token policies 3": "other" });
  await t.inspect(page, "form-changes");
  await t.cluster.write(path, { token_ttl: "4h" });
  await submit(page, "Save");
  await see(page.getByRole("dialog"), "4h");
  await t.inspect(page, "form-conflict");
  await t.cluster.write(path, { token_ttl: "5h" });
  await submit(page, "Overwrite");
  await see(page.getByRole("dialog"), "has changed again");
  assert.equal((await t.cluster.read(path)).token_ttl, 5 * 3600);
  await submit(page, "Overwrite");
  await control(page, "Edit").click();
  assert.equal((await t.cluster.read(path)).token_ttl, 3 * 3600);

  await fill(page, { Password: "new" });
  await t.cluster.send("DELETE", path);
  await submit(page, "Save");
  await see(page.getByRole("alert"), "deleted this object");
  await assert.rejects(t.cluster.read(path), /404/);
});

test("saving: erasing a write-only value needs consent", {}, async (t) => {
  await t.cluster.write("sys/auth/pods", { type: "kubernetes" });
  const host = t.cluster.nodes[0].url.replace("http", "https");
  await t.cluster.write("auth/pods/config", {
    kubernetes_host: host,
    token_reviewer_jwt: "eyJhbGciOiJSUzI1NiJ9.eyJzdWIiOiJyIn0.c2ln",
  });
  const page = await t.admin("auth/pods/?tab=configuration&edit=configuration");
  const isSet = async () => (await t.cluster.read("auth/pods/config")).token_reviewer_jwt_set;
  await fill(page, { "Kubernetes host": `${host}/a` });
  await submit(page, "Save");
  await see(page.getByRole("dialog"), "Saving erases Token reviewer JWT");
  await t.inspect(page, "form-erases");
  assert.equal(await isSet(), true);
  await submit(page, "Erase and save");
  await control(page, "Edit Configuration").click();
  assert.equal(await isSet(), false);
  await fill(page, { "Kubernetes host": `${host}/b` });
  await submit(page, "Save");
  await control(page, "Edit Configuration").waitFor();
});

test("saving: an emptied field is reset, and a write without effect is not called saved", {}, async (t) => {
  await t.cluster.write("sys/mounts/emptied", { type: "totp", config: { max_lease_ttl: "87600h" } });
  const page = await t.admin("engines/emptied/?tab=mount&edit=mount-settings");
  await fill(page, { "Max lease TTL": "" });
  await submit(page, "Save");
  await submit(page, "Lift and save");
  await control(page, "Edit Mount settings").waitFor();
  assert.equal(
    (await t.cluster.read<{ config: { max_lease_ttl: number } }>("sys/mounts/emptied")).config.max_lease_ttl,
    0,
  );
  await page.reload();
  await control(page, "Edit Mount settings").click();
  await page.route("**/emptied/tune", (route) =>
    route.request().method() === "POST" ? route.fulfill({ status: 204 }) : route.fallback(),
  );
  await fill(page, { Description: "ignored" });
  await submit(page, "Save");
  await see(page, "did not change Description");
  await gone(page.locator(".toast.success"));
});

test("saving: a comma that could be either is asked about, and pasted lines stay apart", {}, async (t) => {
  await t.cluster.write("sys/mounts/commas", { type: "pki" });
  await t.cluster.write("commas/roles/web", { ou: ["x, y"] });
  const patcher = await t.cluster.tokenWith(
    "role-patcher",
    'path "commas/roles/*" { capabilities = ["read", "patch"] }',
  );
  const page = await t.signIn(patcher, "engines/commas/?item=web");
  await control(page, "Edit").click();
  await paste(page, "Allowed domains 1", "a.test\nb.test, c.test\n");
  await submit(page, "Save");
  await see(page.getByRole("alert"), "has an entry with a comma");
  await t.inspect(page, "form-comma");
  await control(page, "Split it at commas").click();
  await page.getByText("More options").click();
  await fill(page, { "OU 2": "Example, Inc." });
  await control(page, "keep it as one entry").click();
  await submit(page, "Save");
  await control(page, "Edit").waitFor();
  const role = await t.cluster.read("commas/roles/web");
  assert.deepEqual(
    [role.allowed_domains, role.ou],
    [
      ["a.test", "b.test", "c.test"],
      ["x, y", "Example, Inc."],
    ],
  );
});

test("saving: All operations edits a stored object from its current values", {}, async (t) => {
  await t.cluster.write("sys/mounts/raw", { type: "pki" });
  await t.cluster.write("raw/roles/web", { allowed_domains: ["a.test"] });
  const page = await t.admin("engines/raw/?tab=all-operations");
  await page.getByRole("searchbox").fill("roles/");
  await control(page, "Write roles/{role}").click();
  await fill(page, { Name: "web" });
  await submit(page, "Continue");
  await fill(page, { "Max TTL": "1h" });
  await submit(page, "Save");
  await see(page, "Saved raw/roles/web");
  const role = await t.cluster.read("raw/roles/web");
  assert.deepEqual([role.allowed_domains, role.max_ttl], [["a.test"], 3600]);
});

test("forms: a filter covers the columns of a long list, and says what it could not read", {}, async (t) => {
  await t.cluster.write("sys/auth/many", { type: "approle" });
  await t.cluster.repeat(60, (index) =>
    t.cluster.write(`auth/many/role/r${index}`, { token_policies: [index === 59 ? "rare" : "common"] }),
  );
  const policy =
    'path "auth/many/role/*" { capabilities = ["read", "list"] } path "auth/many/role/r1" { capabilities = ["deny"] }';
  const page = await t.signIn(await t.cluster.tokenWith("role-reader", policy), "auth/many/");
  await page.getByRole("searchbox").fill("rare");
  await control(page, "r59").waitFor();
  await see(page, "1 entry was not read");
  await t.inspect(page, "list-partial");
});

test("forms: an SSH engine is enabled, and signs a key", {}, async (t) => {
  const page = await t.admin("engines?new=1");
  await page.getByRole("button", { name: /^ssh/ }).click();
  await submit(page, "Enable engine");
  await tab(page, "Configuration");
  await see(page, "Not configured");
  await control(page, "Create CA key").click();
  await fill(page, { "Key type": "ed25519" });
  await submit(page, "Create CA key");
  await control(page, "Copy public_key").waitFor();
  await control(page, "ssh").click();
  await control(page, "New role").click();
  await fill(page, { Name: "ops", "Allowed users": "deploy" });
  await fill(page, { "Key type": "ca" });
  await field(page, "Allow user certificates").check();
  await submit(page, "Create role");
  await tab(page, "Sign key");
  const data = await t.cluster.read("ssh/config/ca");
  await fill(page, { "Public key": data.public_key as string, "Valid principals": "deploy" });
  await submit(page, "Sign key");
  await see(page, "ssh-ed25519-cert-v01");
  await t.inspect(page, "ssh-sign");
  await control(page, "Identity").click();
  await tab(page, "Token keys");
  await control(page, "New key").waitFor();
  await t.inspect(page, "identity-keys");
});

test("saving: an LDAP user keeps a group that is a DN", {}, async (t) => {
  const [path, dn] = ["auth/directory/users/ann", "cn=ops,dc=example"];
  await t.cluster.write("sys/auth/directory", { type: "ldap" });
  await t.cluster.write(path, { groups: [dn] });
  const page = await t.admin("auth/directory/?tab=users&item=ann&edit=1");
  await fill(page, { "Policies 1": "team" });
  await submit(page, "Save");
  await control(page, "Edit").click();
  assert.deepEqual((await t.cluster.read(path)).group_list, [dn]);
  await fill(page, { "Groups 2": "staff" });
  await submit(page, "Save");
  await control(page, "Edit").waitFor();
  assert.deepEqual((await t.cluster.read(path)).group_list, [dn, "staff"]);
});

test("saving: All operations keeps a policy's untouched flags", {}, async (t) => {
  const path = "sys/policies/acl/flagged";
  await t.cluster.write(path, { policy: "# one", allow_slashes_in_identity_templates: true });
  const page = await t.admin("settings?tab=all-operations");
  await page.getByRole("searchbox").fill("policies/acl");
  await control(page, "Write policies/acl/{name}").click();
  await fill(page, { Name: "flagged" });
  await submit(page, "Continue");
  await fill(page, { Policy: "# two" });
  await submit(page, "Save");
  await see(page, `Saved ${path}`);
  const { policy, allow_slashes_in_identity_templates } = await t.cluster.read(path);
  assert.deepEqual([policy, allow_slashes_in_identity_templates], ["# two", true]);
});
