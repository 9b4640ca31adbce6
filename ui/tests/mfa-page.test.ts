// The page for MFA methods and enforcements. Its list of locked-out users is compared with real logins.
import assert from "node:assert/strict";
import { generateKeyPairSync, sign } from "node:crypto";
import type { Page } from "playwright-core";
import { coveredPeople, toEnforcement } from "../src/screens/mfa/coverage";
import { control, field, fill, MARKUP, see, submit, tab } from "./harness/browser";
import { type Context, MEMBER_PASSWORD, test } from "./harness/runner";
import { Cluster } from "./harness/servers";

const TOTP = "identity/mfa/method/totp";
const STAFF = "identity/mfa/login-enforcement/staff";
const NEW_ENFORCEMENT = "mfa?tab=enforcements&new=1";
const KEYS = generateKeyPairSync("ed25519");

interface Auth {
  client_token: string;
  entity_id: string;
  mfa_requirement?: { mfa_constraints: Record<string, { any: { not_enrolled?: boolean }[] }> } | null;
}

/** An enforcement on an auth method would affect other tests, so each of these has its own server. */
function testAlone(name: string, run: (t: Context, cluster: Cluster, method: string) => Promise<void>): void {
  test(`mfa page: ${name}`, {}, async (t) => {
    const cluster = await Cluster.dev(t.cluster.binary);

    try {
      for (const path of ["staff", "guests"]) await cluster.write(`sys/auth/${path}`, { type: "userpass" });
      await run(t, cluster, await create(cluster, TOTP, { method_name: "phone", issuer: "Acme" }));
    } finally {
      await cluster.stop();
    }
  });
}

/** Returns the ID of the new object. */
async function create(cluster: Cluster, path: string, body: object): Promise<string> {
  const { data } = await cluster.write<{ id?: string; method_id: string }>(path, body);
  return data.id ?? data.method_id;
}

async function accessorOf(cluster: Cluster, mount: string): Promise<string> {
  return (await cluster.read<{ accessor: string }>(`sys/auth/${mount}`)).accessor;
}

async function logIn(cluster: Cluster, mount: string, name: string): Promise<Auth> {
  const text = await cluster.send("POST", `auth/${mount}/login/${name}`, { password: MEMBER_PASSWORD });
  return (JSON.parse(text) as { auth: Auth }).auth;
}

async function addUser(cluster: Cluster, mount: string, name: string, policies: string[] = []): Promise<Auth> {
  await cluster.write(`auth/${mount}/users/${name}`, { password: MEMBER_PASSWORD, token_policies: policies });
  return logIn(cluster, mount, name);
}

/** Enables a JWT auth method, and returns the ID of its external group. */
async function enableSso(cluster: Cluster): Promise<string> {
  await cluster.write("sys/auth/sso", { type: "jwt" });
  await cluster.write("auth/sso/config", {
    jwt_validation_pubkeys: [KEYS.publicKey.export({ type: "spki", format: "pem" })],
    jwt_supported_algs: ["EdDSA"],
  });
  await cluster.write("auth/sso/role/all", {
    role_type: "jwt",
    user_claim: "sub",
    groups_claim: "groups",
    bound_audiences: ["tenure"],
  });

  const id = await create(cluster, "identity/group", { name: "ops", type: "external" });
  await cluster.write("identity/group-alias", {
    name: "ops",
    canonical_id: id,
    mount_accessor: await accessorOf(cluster, "sso"),
  });

  return id;
}

async function logInWithSso(cluster: Cluster, sub: string, groups: string[]): Promise<Auth> {
  const now = Math.floor(Date.now() / 1000);
  const parts = [{ alg: "EdDSA" }, { sub, groups, aud: "tenure", iat: now, exp: now + 600 }];
  const payload = parts.map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
  const jwt = `${payload}.${sign(null, Buffer.from(payload), KEYS.privateKey).toString("base64url")}`;

  return (JSON.parse(await cluster.send("POST", "auth/sso/login", { role: "all", jwt })) as { auth: Auth }).auth;
}

const lacksSecret = (auth: Auth): boolean =>
  auth.mfa_requirement?.mfa_constraints.staff?.any.every((method) => method.not_enrolled) ?? false;

const row = (page: Page, name: string) => page.getByRole("row").filter({ hasText: name });

testAlone("methods are created, edited and deleted", async (t, cluster, phone) => {
  const page = await t.signIn(cluster.rootToken, "tools", cluster.nodes[0]);
  await control(page, "MFA").click();
  await control(page, "phone").waitFor();
  await t.inspect(page, "mfa-methods");

  await control(page, "New method").click();
  await page.getByText("More options").click();
  await fill(page, { "Method name": "phone", Issuer: MARKUP, Digits: "8", Skew: "0" });
  await submit(page, "Create method");
  await see(page, "The method phone already exists.");
  assert.equal((await cluster.read(`${TOTP}/${phone}`)).issuer, "Acme");

  await fill(page, { "Method name": "fob" });
  await submit(page, "Create method");
  await page.getByRole("heading", { name: "fob" }).waitFor();
  await t.inspect(page, "mfa-method");
  const path = `${TOTP}/${new URL(page.url()).searchParams.get("item")}`;
  const stored = await cluster.read(path);
  assert.equal(stored.digits, 8);

  await control(page, "Edit").click();
  await fill(page, { Issuer: "Example" });
  await submit(page, "Save");
  await control(page, "Delete").waitFor();
  assert.deepEqual(await cluster.read(path), { ...stored, issuer: "Example" });

  await control(page, "Delete").click();
  await submit(page, "Delete");
  await see(page, "Deleted the method");
  await assert.rejects(cluster.read(path));
});

testAlone("the review lists exactly the users whose logins then fail", async (t, cluster, phone) => {
  const users = {
    staff: ["plain", "enrolled", "other-method", "disabled", "deleted"],
    guests: ["nested", "merged", "exempt"],
  };

  // A declared alias can have another case than the login.
  await cluster.write("identity/entity-alias", {
    name: "Enrolled",
    mount_accessor: await accessorOf(cluster, "staff"),
  });

  const ids: Record<string, string> = {};
  for (const [mount, names] of Object.entries(users))
    for (const name of names) ids[name] = (await addUser(cluster, mount, name)).entity_id;

  const fob = await create(cluster, TOTP, { issuer: "Acme" });
  await cluster.write(`${TOTP}/admin-generate`, { method_id: phone, entity_id: ids.enrolled });
  await cluster.write(`${TOTP}/admin-generate`, { method_id: fob, entity_id: ids["other-method"] });
  await cluster.write(`identity/entity/id/${ids.disabled}`, { disabled: true });
  await cluster.send("DELETE", "auth/staff/users/deleted");
  await cluster.write("auth/staff/users/newcomer", { password: MEMBER_PASSWORD });

  const external = await enableSso(cluster);
  const ssoUsers = Object.entries({ operator: ["ops"], visitor: ["sales"] });
  for (const [name, groups] of ssoUsers) await logInWithSso(cluster, name, groups);

  const inner = await create(cluster, "identity/group", {
    member_entity_ids: [ids.nested],
    member_group_ids: [external],
  });
  const outer = await create(cluster, "identity/group", { name: "engineering", member_group_ids: [inner] });
  await cluster.write("identity/group", { member_group_ids: [outer], member_entity_ids: [ids.exempt] });

  const absorbed = await create(cluster, "identity/entity", {});
  await cluster.write(STAFF, { mfa_method_ids: [phone], identity_entity_ids: [absorbed] });
  await cluster.write("identity/entity/merge", { to_entity_id: ids.merged, from_entity_ids: [absorbed] });

  const page = await t.signIn(cluster.rootToken, "mfa?tab=enforcements&item=staff&edit=1", cluster.nodes[0]);
  await fill(page, { "Auth method accessors 1": await accessorOf(cluster, "staff"), "Identity group IDs 1": outer });
  await see(page.locator("ins"), "auth/staff/");
  await t.inspect(page, "mfa-enforcement-edit");
  await submit(page, "Save");
  await see(page, /next login is covered too: ops/);
  await t.inspect(page, "mfa-review");
  const predicted = await page.locator("dialog td:first-child").allInnerTexts();
  assert.deepEqual(predicted, ["merged", "nested", "operator", "other-method", "plain", "newcomer"]);
  assert.deepEqual((await cluster.read(STAFF)).identity_group_ids, []);

  await submit(page, "Save anyway");
  await see(page, "Who is covered");
  await control(page, "All covered (9)").click();
  await see(row(page, "deleted"), "User not found");
  await t.inspect(page, "mfa-enforcement");

  const denied = [];
  for (const name of ["plain", "enrolled", "other-method", "newcomer"])
    if (lacksSecret(await logIn(cluster, "staff", name))) denied.push(name);
  for (const name of users.guests) if (lacksSecret(await logIn(cluster, "guests", name))) denied.push(name);
  for (const [name, groups] of ssoUsers) if (lacksSecret(await logInWithSso(cluster, name, groups))) denied.push(name);
  assert.deepEqual(denied.sort(), predicted.sort());
});

testAlone("administrators enroll themselves before they save an enforcement", async (t, cluster, phone) => {
  await cluster.write("sys/policies/acl/admin", {
    policy: 'path "*" { capabilities = ["create", "read", "update", "delete", "list"] }',
  });
  const admin = await addUser(cluster, "staff", "ada", ["admin"]);

  const page = await t.signIn(admin.client_token, "mfa", cluster.nodes[0]);
  await tab(page, "Enforcements");
  await control(page, "New enforcement").click();
  await fill(page, { Name: "staff", "MFA method IDs 1": phone });
  await submit(page, "Create enforcement");
  await see(page, "at least one auth method, group or entity");

  await fill(page, { "Auth method types 1": "userpass", "MFA method IDs 1": "phon" });
  await submit(page, "Create enforcement");
  await see(page, "phon is not an ID");

  await fill(page, { "MFA method IDs 1": "phone" });
  await submit(page, "Create enforcement");
  await see(page, "This includes you.");
  await field(page, "Filter users").press("Enter");
  await control(page, "Enroll ada").click();
  await submit(page, "Enroll");
  await see(page, "MFA secret of ada");
  await submit(page, "Done");
  await see(page, "No user that your token can list is locked out.");
  await assert.rejects(cluster.read(STAFF));

  await submit(page, "Save enforcement");
  await see(page, "Who is covered");
  assert.deepEqual((await cluster.read(STAFF)).mfa_method_ids, [phone]);
  await control(page, "Enforcements").click();
  await see(row(page, "all userpass logins"), "phone");
  await t.inspect(page, "mfa-enforcements");

  await control(page, "staff").click();
  await control(page, "Delete").click();
  await see(page, "will need no code");
  await submit(page, "Delete");
  await see(page, "No enforcements yet");
});

testAlone("the review reports what it could not read", async (t, cluster, phone) => {
  const { entity_id } = await addUser(cluster, "staff", "ada");
  const group = await create(cluster, "identity/group", { member_entity_ids: [entity_id] });
  await cluster.write(`${TOTP}/admin-generate`, { method_id: phone, entity_id });

  const cases: [path: string, capability: string, report: string, option?: string][] = [
    ["sys/auth", "deny", "cannot read sys/auth"],
    ["auth/staff/*", "deny", "cannot list auth/staff/users"],
    ["identity/group/*", "deny", "The members of 1 group could not be read"],
    ["identity/entity/*", "read", "cannot list identity/entity/id"],
    ["identity/entity/*", "deny", "1 entity could not be read"],
    [STAFF, "update", "cannot read the enforcement"],
    [
      "identity/entity/id/*",
      "list",
      "limited hides names",
      'list_scan_response_keys_filter_path = "{{ .path }}{{ .key }}"',
    ],
  ];

  for (const [path, capability, report, option = ""] of cases) {
    const policy = `path "*" { capabilities = ["read", "update", "list"] }\npath "${path}" { capabilities = ["${capability}"]\n${option} }`;
    const page = await t.signIn(await cluster.tokenWith("limited", policy), NEW_ENFORCEMENT, cluster.nodes[0]);
    await fill(page, {
      Name: "staff",
      "MFA method IDs 1": phone,
      "Auth method types 1": "userpass",
      "Identity group IDs 1": group,
    });
    await submit(page, "Create enforcement");

    await see(page, report);
    await control(page, "Save anyway").waitFor();
    assert.doesNotMatch(await page.getByRole("dialog").innerText(), /No user that|covered but not enrolled/);
  }
});

testAlone("the groups of a disabled auth method still cover users, and filter lists", async (t, cluster, phone) => {
  const group = await enableSso(cluster);
  await cluster.write("sys/policies/acl/reader", { policy: 'path "*" { capabilities = ["read", "list"] }' });
  const ada = await addUser(cluster, "staff", "ada", ["reader"]);
  const alias = { name: "ada", canonical_id: ada.entity_id, mount_accessor: await accessorOf(cluster, "sso") };
  await cluster.write("identity/entity-alias", alias);
  await logInWithSso(cluster, "ada", ["ops"]);

  await cluster.write("sys/policies/acl/filtered", {
    policy: `path "identity/entity/id/*" {
      capabilities = ["read", "list"]
      list_scan_response_keys_filter_path = "{{ .path }}{{ .key }}"
    }`,
  });
  await cluster.write(`identity/group/id/${group}`, { policies: ["filtered"] });
  await cluster.send("DELETE", "sys/auth/sso");
  await cluster.write(STAFF, { mfa_method_ids: [phone], identity_group_ids: [group] });
  assert(lacksSecret(await logIn(cluster, "staff", "ada")));

  const page = await t.signIn(ada.client_token, "mfa?tab=enforcements&item=staff", cluster.nodes[0]);
  await see(row(page, "ada"), "Not enrolled");
  await see(page, "Your policy filtered hides names");
  assert.doesNotMatch(await page.getByRole("main").innerText(), /next login is covered/);
});

testAlone("thousands of entities take few requests, and a failed page is reported", async (t, cluster, phone) => {
  const accessor = await accessorOf(cluster, "staff");
  const members: string[] = [];
  await cluster.repeat(2500, async (index) => {
    const alias = { name: `user-${index}`, mount_accessor: accessor };
    members.push((await cluster.write<{ canonical_id: string }>("identity/entity-alias", alias)).data.canonical_id);
  });

  const group = await create(cluster, "identity/group", { member_entity_ids: members });
  await cluster.write(STAFF, { mfa_method_ids: [phone], identity_group_ids: [group] });

  const page = await t.signIn(cluster.rootToken, "mfa?tab=enforcements", cluster.nodes[0]);
  let requests = 0;
  page.on("request", () => (requests += 1));
  await control(page, "staff").click();
  await see(page, /^2,500 users are covered but not enrolled/);
  assert(requests < 50, `${requests} requests`);

  await field(page, "Filter users").fill("user-999");
  await control(page, "user-999").waitFor();

  let pages = 0;
  await page.route("**/*.SecretsService/List", (route) => (pages++ === 0 ? route.fallback() : route.abort()));
  await control(page, "Refresh").click();
  await see(page, "it is unknown who is locked out");
});

test("mfa page: a status follows the entity's logins and enrollments", { quick: true }, () => {
  const user = { name: "ann", mount_accessor: "a", mount_path: "auth/staff/", mount_type: "userpass" };
  const entities = new Map([
    ["capital", { name: "", aliases: [{ ...user, name: "Ann" }], mfa_method_ids: ["second"] }],
    ["token", { name: "", aliases: [{ ...user, mount_type: "token" }], mfa_method_ids: [] }],
    ["unmounted", { name: "", aliases: [{ ...user, mount_type: "" }], mfa_method_ids: [] }],
  ]);

  const people = coveredPeople(
    toEnforcement({ mfa_method_ids: ["first", "second"], auth_method_types: ["userpass"] }),
    {
      entities,
      hasAllEntities: true,
      members: new Set(["token", "unmounted"]),
      users: [user],
      listedMounts: new Set(["a"]),
    },
  );

  assert.deepEqual(
    people.map(({ status }) => status),
    ["Enrolled", "No login", "No login"],
  );
});
