// Enrollment, and logins with codes from oathtool.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import type { Page } from "playwright-core";
import { chosenMethods, constraintsToPrompt, missingEnrollments } from "../src/screens/mfa/requirement";
import { clipboard, control, declining, everythingIn, field, fill, gone, see, submit } from "./harness/browser";
import { startDirectory } from "./harness/ldap-directory";
import { CLIENT, startProvider } from "./harness/oidc-provider";
import { whileSealed } from "./harness/responses";
import { type Context, MEMBER_PASSWORD, test } from "./harness/runner";
import { until } from "./harness/servers";

const TOTP = "identity/mfa/method/totp";
const ENFORCEMENTS = "identity/mfa/login-enforcement";
const VIEW = "secrets/secret/team/";

const codeFor = (key: string, time = "now"): string =>
  execFileSync("oathtool", ["--totp", "--base32", `--now=${time}`, key], { encoding: "utf8" }).trim();

async function createMethod(t: Context, name: string, options: object = {}): Promise<string> {
  const { data } = await t.cluster.write<{ method_id: string }>(TOTP, {
    method_name: name,
    issuer: "Acme",
    ...options,
  });

  return data.method_id;
}

async function createEntity(t: Context, name: string, mount: string): Promise<string> {
  const { accessor } = await t.cluster.read(`sys/auth/${mount}`);
  const { data } = await t.cluster.write<{ id: string }>("identity/entity", {
    name: `mfa-${name}`,
    policies: ["team"],
  });
  await t.cluster.write("identity/entity-alias", { name, canonical_id: data.id, mount_accessor: accessor });

  return data.id;
}

/** Returns the ID of the new user's entity. */
async function createUser(t: Context, name: string, policies: string[] = []): Promise<string> {
  await t.cluster.write(`auth/userpass/users/${name}`, { password: MEMBER_PASSWORD, token_policies: policies });

  return createEntity(t, name, "userpass");
}

const enforce = (t: Context, name: string, entity: string, methods: string[]): Promise<unknown> =>
  t.cluster.write(`${ENFORCEMENTS}/${name}`, { mfa_method_ids: methods, identity_entity_ids: [entity] });

/** Returns the setup key. */
async function enroll(t: Context, entity: string, method: string): Promise<string> {
  const body = { method_id: method, entity_id: entity };
  const { data } = await t.cluster.write<{ url: string }>(`${TOTP}/admin-generate`, body);

  return new URL(data.url).searchParams.get("secret") ?? "";
}

async function copyKey(page: Page): Promise<string> {
  await control(page, "Copy setup key").click();
  await control(page, "Copied").waitFor();

  return clipboard(page);
}

async function enterPassword(page: Page, name: string): Promise<void> {
  await control(page, "Userpass").click();
  await fill(page, { Username: name, Password: MEMBER_PASSWORD });
  await submit(page, "Sign in");
}

async function verify(page: Page, method: string, code: string): Promise<void> {
  await field(page, `Code for ${method}`).fill(code);
  await submit(page, "Verify");
}

const setDisabled = (t: Context, entity: string, disabled: boolean): Promise<unknown> =>
  t.cluster.write(`identity/entity/id/${entity}`, { disabled });

/** Waits for the sign-in form to report an error that does not blame the mount path. */
async function seeRejection(page: Page, reason: RegExp): Promise<void> {
  await field(page, "Mount path").waitFor();
  await see(page.getByRole("alert"), reason);

  assert.doesNotMatch(await page.getByRole("alert").innerText(), /mount path/);
}

const isDrawn = (canvas: HTMLCanvasElement): boolean =>
  new Set(canvas.getContext("2d")?.getImageData(0, 0, canvas.width, canvas.height).data).size > 1;

test("mfa: an administrator enrolls a user, who signs in with a code", { quick: true }, async (t) => {
  await enforce(t, "ines", await createUser(t, "ines"), [await createMethod(t, "phone")]);

  const page = await t.admin("identity?item=mfa-ines");
  await control(page, "Manage MFA").click();
  await field(page, "MFA method").selectOption("phone");
  await submit(page, "Enroll");
  await until("the QR code is drawn", () => field(page, "QR code").evaluate(isDrawn));
  await t.inspect(page, "mfa-secret");
  const key = await copyKey(page);
  await submit(page, "Done");
  await control(page.getByRole("definition"), "phone").waitFor();
  await t.inspect(page, "mfa-entity");
  await control(page, "Sign out").click();

  const urls: string[] = [];
  page.on("request", (request) => urls.push(request.url()));
  const login = page.waitForResponse("**/login/ines");
  await enterPassword(page, "ines");
  const requestId = /"mfa_request_id":"(.+?)"/.exec(await (await login).text())?.[1];
  assert(requestId);

  await verify(page, "phone", codeFor(key, "1 hour ago"));
  await see(page.getByRole("alert"), /code/);
  await t.inspect(page, "mfa-prompt");
  const exposed = urls.join() + (await everythingIn(page));
  for (const secret of [key, requestId, MEMBER_PASSWORD]) assert(!exposed.includes(secret));

  // The field is empty and has the focus again.
  await page.keyboard.type(`${codeFor(key).replace(/^.../, "$& ")}\n`);
  await see(page.locator(".account"), "ines");
});

test("mfa: the prompt asks for no redundant or impossible code", { quick: true }, () => {
  // Each string lists a constraint's methods. The entity is not enrolled in x and y.
  const requirement = (...constraints: string[]) => ({
    mfa_request_id: "",
    mfa_constraints: Object.fromEntries(
      constraints.map((ids) => [ids, { any: [...ids].map((id) => ({ id, not_enrolled: "xy".includes(id) })) }]),
    ),
  });
  const prompted = (constraints: string[], choices: [string, string][] = []): string[] =>
    chosenMethods(constraintsToPrompt(requirement(...constraints)), new Map(choices)).map(({ id }) => id);

  assert.deepEqual(prompted(["ab", "b"]), ["b"]);
  assert.deepEqual(prompted(["ab", "ba"]), ["a"]);
  assert.deepEqual(prompted(["xa", "b"]), ["a", "b"]);
  assert.deepEqual(prompted(["ab", "bc"], [["ab", "b"]]), ["b"]);
  assert.deepEqual(missingEnrollments(requirement("xa", "xy")), ["x or y"]);
});

test("mfa: users enroll themselves without listing methods, and an administrator removes the secret", {}, async (t) => {
  await t.cluster.write("sys/policies/acl/enroll", { policy: `path "${TOTP}/generate" { capabilities = ["update"] }` });
  const entity = await createUser(t, "omar", ["enroll"]);
  const method = await createMethod(t, "tablet", { qr_size: 0 });

  const page = await t.visit(VIEW);
  await enterPassword(page, "omar");
  await page.getByTitle("Your session").click();
  await control(page, "Set up MFA").click();
  await fill(page, { "MFA method": "tablet" });
  await t.inspect(page, "mfa-self");
  await submit(page, "Enroll");
  await control(page, "Copy setup key").waitFor();
  await gone(field(page, "QR code"));
  assert.match(await declining(page, () => page.keyboard.press("Escape")), /cannot be shown again/);
  const key = await copyKey(page);
  await submit(page, "Done");

  await enforce(t, "omar", entity, [method]);
  await t.cluster.write("auth/token/revoke", {
    token: await page.evaluate(() => sessionStorage.getItem("tenure.token")),
  });
  await see(page, "expired or was revoked");
  await enterPassword(page, "omar");
  await verify(page, "tablet", codeFor(key));
  await control(page, "Sign out").click();

  const admin = await t.admin("identity?item=mfa-omar");
  await control(admin, "Manage MFA").click();
  await field(admin, "MFA method").selectOption("tablet");
  await submit(admin, "Enroll");
  await see(admin.getByRole("alert"), "already enrolled");
  await t.inspect(admin, "mfa-manage");
  await submit(admin, "Remove secret");
  await see(admin, "Remove the MFA secret of mfa-omar (omar)?");
  await submit(admin, "Remove secret");
  await see(admin, "now has no MFA secret for tablet");
  await see(admin.getByRole("definition"), "Not enrolled");

  await enterPassword(page, "omar");
  await see(page.getByRole("alert"), "not enrolled in tablet");
  await t.inspect(page, "mfa-not-enrolled");
});

test("mfa: a canceled, used or locked login returns to the sign-in form", {}, async (t) => {
  const entity = await createUser(t, "petra");
  const method = await createMethod(t, "strict", { max_validation_attempts: 2 });
  const key = await enroll(t, entity, method);
  await enforce(t, "petra", entity, [method]);

  const page = await t.visit(VIEW);
  await enterPassword(page, "petra");
  await submit(page, "Cancel");
  assert.equal(await field(page, "Password").inputValue(), "");

  const login = page.waitForResponse("**/login/petra");
  await enterPassword(page, "petra");
  const requestId = /"mfa_request_id":"(.+?)"/.exec(await (await login).text())?.[1];
  await t.cluster.write("sys/mfa/validate", { mfa_request_id: requestId, mfa_payload: { strict: [codeFor(key)] } }, "");
  await verify(page, "strict", codeFor(key, "30 seconds"));
  await see(page.getByRole("alert"), "expired or is no longer valid");

  await enterPassword(page, "petra");
  await until("the entity is locked", async () => {
    await verify(page, "strict", codeFor(key, "1 hour ago"));
    await page.getByRole("alert").waitFor();
    return field(page, "Password").isVisible();
  });
  await see(page.getByRole("alert"), /too many|maximum/i);
  await t.inspect(page, "mfa-locked");
});

test("mfa: an OIDC login satisfies two enforcements, one with a choice of methods", {}, async (t) => {
  const provider = await startProvider();
  t.origins.add(provider.url);
  await t.cluster.write("sys/auth/guarded", { type: "oidc", config: { listing_visibility: "unauth" } });

  try {
    await t.cluster.write("auth/guarded/role/staff", {
      allowed_redirect_uris: [`${t.cluster.nodes[0].url}/ui/vault/auth/guarded/oidc/callback`],
      user_claim: "sub",
    });
    await t.cluster.write("auth/guarded/config", {
      oidc_discovery_url: provider.url,
      oidc_client_id: CLIENT.id,
      oidc_client_secret: CLIENT.secret,
      default_role: "staff",
    });

    const entity = await createEntity(t, "noor", "guarded");
    await enforce(t, "staff", entity, [await createMethod(t, "primary"), await createMethod(t, "backup")]);
    await enforce(t, "operators", entity, [await createMethod(t, "fob")]);
    await enroll(t, entity, "primary");
    const backupKey = await enroll(t, entity, "backup");
    const fobKey = await enroll(t, entity, "fob");

    const page = await t.visit(VIEW);
    await control(page, "Continue to your provider").click();
    await control(page, "Approve").click();
    await field(page, "Method for staff").selectOption("backup");
    await t.inspect(page, "mfa-several");
    assert.equal(page.url(), `${t.cluster.nodes[0].url}/ui/${VIEW}`);

    await fill(page, { "Code for backup": codeFor(backupKey) });
    await verify(page, "fob", codeFor(fobKey));
    await control(page, "database").waitFor();

    await setDisabled(t, entity, true);
    await see(page, "or its entity is disabled");
    await control(page, "Continue to your provider").click();
    await control(page, "Approve").click();
    await seeRejection(page, /login denied/);
    await t.inspect(page, "sign-in-disabled");
  } finally {
    provider.close();
    await t.cluster.send("DELETE", "sys/auth/guarded");
  }
});

test("mfa: an LDAP login needs a code through its group, and fails for a disabled entity", {}, async (t) => {
  const directory = await startDirectory();
  await t.cluster.write("sys/auth/ldap", { type: "ldap" });

  try {
    await t.cluster.write("auth/ldap/config", directory.config);
    const entity = await createEntity(t, "zoë", "ldap");
    const { accessor } = await t.cluster.read("sys/auth/ldap");
    const { id } = (await t.cluster.write("identity/group", { name: "directory-ops", type: "external" })).data;
    await t.cluster.write("identity/group-alias", { name: "ops", canonical_id: id, mount_accessor: accessor });
    const method = await createMethod(t, "watch");
    await t.cluster.write(`${ENFORCEMENTS}/directory`, { mfa_method_ids: [method], identity_group_ids: [id] });

    const page = await t.visit(VIEW);
    const logIn = async (): Promise<void> => {
      await control(page, "LDAP").click();
      await fill(page, { Username: "zoë", Password: "user-password" });
      await submit(page, "Sign in");
    };

    await logIn();
    await see(page.getByRole("alert"), "not enrolled in watch");
    await submit(page, "Back to sign-in");

    // The entity is disabled between the two steps, and then before the first.
    const key = await enroll(t, entity, method);
    await logIn();
    await field(page, "Code for watch").waitFor();
    await setDisabled(t, entity, true);
    await verify(page, "watch", codeFor(key));
    await seeRejection(page, /no longer valid/);

    // The server does not confirm that a disabled entity's password is correct.
    await logIn();
    await seeRejection(page, /invalid (credentials|username)/i);

    await setDisabled(t, entity, false);
    await logIn();
    await verify(page, "watch", codeFor(key, "30 seconds"));
    await control(page, "database").waitFor();

    const token = (await page.evaluate(() => sessionStorage.getItem("tenure.token"))) ?? "";
    await setDisabled(t, entity, true);
    const other = await t.visit(VIEW);
    await control(other, "Token").click();
    await fill(other, { Token: token });
    await submit(other, "Sign in");
    await see(other.getByRole("alert"), "disabled");
  } finally {
    directory.close();
    await t.cluster.send("DELETE", "sys/auth/ldap");
  }
});

test("mfa: a new secret is labeled with the entity's name, outlasts a seal, and Done asks first", {}, async (t) => {
  await createUser(t, "rosa");
  await createMethod(t, "labeled");

  const page = await t.admin("identity?item=mfa-rosa");
  await control(page, "Manage MFA").click();
  await field(page, "MFA method").selectOption("labeled");
  await submit(page, "Enroll");
  await see(page, "MFA secret of mfa-rosa");
  await whileSealed(page);
  await control(page, "Reveal URL").click();
  assert.match(await declining(page, () => submit(page, "Done")), /cannot be shown again/);
  await see(page, "otpauth://totp/Acme:mfa-rosa?");
  await submit(page, "Done");
  await control(page, "Manage MFA").click();
  await field(page, "MFA method").waitFor();
});

test("mfa: generated forms keep a method's settings, and ask before an enforcement loses a target", {}, async (t) => {
  const method = await createMethod(t, "edited", { digits: 8, skew: 0, qr_size: 0, period: 60 });
  const stored = await t.cluster.read(`${TOTP}/${method}`);
  const enforcement = `${ENFORCEMENTS}/edited`;
  await enforce(t, "edited", await createEntity(t, "quinn", "userpass"), [method]);
  await t.cluster.write(enforcement, { auth_method_types: ["github"] });

  const page = await t.admin("identity?tab=all-operations");
  const open = async (directory: string, name: string): Promise<void> => {
    await field(page, "Filter operations").fill(directory);
    await page.getByRole("link", { name: `Write ${directory}/{` }).click();
    await page.locator("main form input").fill(name);
    await submit(page, "Continue");
  };

  await open("mfa/method/totp", method);
  await page.getByText("More options").click();
  await fill(page, { Issuer: "Example", "Method name": "renamed" });
  await t.inspect(page, "mfa-method-form");
  await submit(page, "Save");
  await see(page, `Saved ${TOTP}`);
  assert.deepEqual(await t.cluster.read(`${TOTP}/${method}`), { ...stored, issuer: "Example", name: "renamed" });

  await open("mfa/login-enforcement", "edited");
  await control(page, "Remove Auth method types 1").click();
  await t.inspect(page, "mfa-enforcement-form");
  await submit(page, "Save");
  await see(page.getByRole("dialog"), /no longer require a code for: github/);
  await submit(page, "Lift and save");
  await see(page, `Saved ${enforcement}`);
  assert.deepEqual((await t.cluster.read(enforcement)).auth_method_types, []);
});
