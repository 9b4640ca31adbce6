// The dialogs of generated forms say what will happen, and to which object.
import assert from "node:assert/strict";
import type { Page } from "playwright-core";
import { control, field, fill, gone, MARKUP, see, submit, tab } from "./harness/browser";
import { type Context, test } from "./harness/runner";

const dialog = (page: Page) => page.getByRole("dialog");

async function createCa(t: Context, mount: string): Promise<void> {
  await t.cluster.write(`sys/mounts/${mount}`, { type: "pki" });
  await t.cluster.write(`${mount}/root/generate/internal`, { common_name: "Büro Root", key_type: "ec", ttl: "250h" });
}

const issuerCount = async (t: Context, mount: string) =>
  (await t.cluster.read<{ keys: string[] }>(`${mount}/issuers?list=true`)).keys.length;

test("consequences: a root needs a name, and a second root or a shorter TTL is announced", {}, async (t) => {
  await createCa(t, "roots");
  const page = await t.admin("engines/roots/?tab=issuers&task=generate-root");
  assert.equal(await field(page, "Common name").evaluate((input: HTMLInputElement) => input.checkValidity()), false);

  await fill(page, { "Common name": MARKUP, TTL: "87600h" });
  await field(page, "Key type").selectOption("ec");
  await submit(page, "Generate root");
  await see(dialog(page), "already has 1 issuer");
  await see(dialog(page), "reduced to 768h");
  await t.inspect(page, "root-confirm");
  assert.equal(await issuerCount(t, "roots"), 1);

  await submit(page, "Generate root");
  await control(page, "Copy certificate").waitFor();
  await submit(page, "Generate root");
  await see(dialog(page), "already has 2 issuers");
});

test("consequences: certificates and issuers have names and expiry, also when they are removed", {}, async (t) => {
  await createCa(t, "named");
  await t.cluster.write("named/roles/web", { allow_any_name: true, key_type: "ec" });
  await t.cluster.write("named/issue/web", { common_name: "shop.example.com", ttl: "60h" });

  const page = await t.admin("engines/named/?tab=certificates");
  await control(page, "shop.example.com").click();
  await page.getByRole("heading", { name: "shop.example.com" }).waitFor();
  await t.inspect(page, "certificate");
  await tab(page, "Revoke");
  await submit(page, "Revoke");
  await see(dialog(page), /shop\.example\.com, which expires in 2d/);
  await t.inspect(page, "certificate-revoke");
  await submit(page, "Revoke");
  await see(page.locator(".badge"), "Revoked");

  await control(page, "named").click();
  await tab(page, "Issuers");
  await see(page.getByRole("row", { name: "Büro Root" }), "in 10d");
  await t.inspect(page, "issuers");
  await control(page, "Büro Root").click();
  await control(page, "Delete").click();
  await see(dialog(page), "This is the default issuer");
  await submit(page, "Delete");
  await see(page.locator(".reports"), "the default issuer was deleted");
});

test("consequences: deleting every CA key needs the mount's name", {}, async (t) => {
  await createCa(t, "doomed");
  const page = await t.admin("engines/doomed/?tab=all-operations&operation=DELETE+root");
  await submit(page, "Delete");
  await see(dialog(page), "every CA private key");
  assert(await control(dialog(page), "Delete").isDisabled());
  await t.inspect(page, "root-delete");

  await fill(page, { "Type doomed to confirm": "doomed" });
  await submit(page, "Delete");
  await see(page, "all issuers and keys of the mount were deleted");
});

test("consequences: a role changes from RSA to EC, and keeps its key size if that is undone", {}, async (t) => {
  await t.cluster.write("sys/mounts/curves", { type: "pki" });
  await t.cluster.write("curves/roles/web", { key_type: "rsa", key_bits: 4096 });
  const page = await t.admin("engines/curves/?item=web&edit=1");
  await field(page, "Key type").selectOption("ec");
  await field(page, "Key type").selectOption("rsa");
  assert.equal(await field(page, "Key bits").inputValue(), "4096");

  await field(page, "Key type").selectOption("ec");
  await submit(page, "Save");
  await see(page, "Saved the role");
  const role = await t.cluster.read("curves/roles/web");
  assert.deepEqual([role.key_type, role.key_bits], ["ec", 256]);
});

test("consequences: deleting an entity or an alias says whether the person can sign in again", {}, async (t) => {
  const { accessor } = await t.cluster.read("sys/auth/userpass");
  const create = async (name: string, disabled: boolean) => {
    const { id } = (await t.cluster.write<{ id: string }>("identity/entity", { disabled })).data;
    await t.cluster.write("identity/entity-alias", { name, mount_accessor: accessor, canonical_id: id });
  };
  await create("departed", true);
  await create("present", false);

  const page = await t.admin("identity");
  await see(page.getByRole("row", { name: "departed" }), "Disabled");
  await gone(page.getByRole("row", { name: "present" }).getByText("Disabled"));
  await t.inspect(page, "entities-disabled");

  for (const list of ["entities", "entity-aliases"])
    for (const [name, outcome] of [
      ["departed", "stays barred"],
      ["present", "creates a new entity"],
    ] as const) {
      await page.goto(`${t.cluster.nodes[0].url}/ui/identity?tab=${list}`);
      await control(page, name).click();
      await control(page, "Delete").click();
      await see(dialog(page), outcome);
      await see(dialog(page), list === "entities" ? "revoke its tokens" : "revokes no tokens");
    }
  await t.inspect(page, "alias-delete");
});

test("consequences: a token that can only delete a user is offered that", {}, async (t) => {
  await t.cluster.write("auth/userpass/users/unread", { password: "unread-password" });
  const token = await t.cluster.tokenWith("deleter", 'path "auth/userpass/users/*" { capabilities = ["delete"] }');

  const page = await t.signIn(token, "auth/userpass/");
  await fill(page, { Name: "unread" });
  await submit(page, "Open");
  await control(page, "Delete").click();
  await see(dialog(page), "revoke the tokens");
  await submit(page, "Delete");
  await see(page, "Deleted the user");
  await assert.rejects(t.cluster.read("auth/userpass/users/unread"));
});

test("consequences: a dialog claims nothing about an unreadable entity, or about an earlier input", {}, async (t) => {
  await t.cluster.write("identity/entity", { name: "unreadable", disabled: true });
  await createCa(t, "raced");
  const token = await t.cluster.tokenWith(
    "blind",
    `path "identity/entity/name/*" { capabilities = ["delete"] }
     path "raced/issuer/*" { capabilities = ["update"] }`,
  );

  const page = await t.signIn(token, "engines/raced/?tab=all-operations&operation=POST+issuer/{issuer_ref}/revoke");
  const edited = Promise.withResolvers<undefined>();
  await page.route("**/v1/raced/issuer/other/json", (route) => edited.promise.then(() => route.continue()));
  await fill(page, { "Issuer ref": "other" });
  await submit(page, "Write");
  await page.locator("[aria-busy=true]").waitFor();
  await fill(page, { "Issuer ref": "default" });
  edited.resolve(undefined);
  await gone(page.locator("[aria-busy=true]"));
  assert.equal(await dialog(page).count(), 0);

  await submit(page, "Write");
  await see(dialog(page), "This is the default issuer");
  await see(dialog(page), "cannot be undone");

  await page.goto(`${t.cluster.nodes[0].url}/ui/identity?item=unreadable`);
  await control(page, "Delete").click();
  await see(dialog(page), "could not be read");
  await gone(dialog(page).getByText("does not keep the person out"));
});
