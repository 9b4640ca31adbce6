import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import type { Route } from "playwright-core";
import { CATALOG, shapeOf } from "../src/screens/generated/catalog";
import { type OpenApi, operations } from "../src/screens/generated/openapi";
import {
  commandIn,
  control,
  declining,
  everythingIn,
  field,
  fill,
  gone,
  MARKUP,
  see,
  submit,
  tab,
} from "./harness/browser";
import { copy } from "./harness/forms";
import { test } from "./harness/runner";

test("forms: a transit engine is enabled, encrypts and decrypts", { quick: true }, async (t) => {
  const page = await t.admin("engines");
  await control(page, "Enable engine").click();
  await page.getByRole("button", { name: /^transit/ }).click();
  await fill(page, { Path: "secret/tune" });
  await submit(page, "Enable engine");
  await see(page, "the path of another endpoint");
  await fill(page, { Path: "crypto", "Max lease TTL": "2h" });
  assert.equal(await commandIn(page), "tenure secrets enable -path=crypto -max-lease-ttl=2h transit");
  await t.inspect(page, "engine-enable");
  await submit(page, "Enable engine");
  await control(page, "New key").click();
  assert.equal((await t.cluster.read("sys/mounts/crypto/tune")).max_lease_ttl, 7200);
  await fill(page, { Name: "orders" });
  await submit(page, "Create key");
  await tab(page, "Encrypt");
  await fill(page, { Plaintext: "héllo card" });
  assert.equal(await commandIn(page), "tenure write crypto/encrypt/orders plaintext=@plaintext.base64");
  await submit(page, "Encrypt");
  const ciphertext = await copy(page, "ciphertext");
  await t.inspect(page, "transit-encrypt");
  await tab(page, "Decrypt");
  await fill(page, { Ciphertext: ciphertext });
  await submit(page, "Decrypt");
  await control(page, "Reveal decoded plaintext").waitFor();
  assert.doesNotMatch(await everythingIn(page), /llo card/);
  assert.equal(await copy(page, "decoded plaintext"), "héllo card");
});

test("forms: a mount is tuned, moved and disabled", {}, async (t) => {
  await t.cluster.write("sys/mounts/old", { type: "kv" });
  const page = await t.admin("engines/old/?tab=mount");
  await control(page, "Edit Mount settings").click();
  await fill(page, { Description: MARKUP, "Default lease TTL": `1${MARKUP}` });
  await submit(page, "Save");
  await see(page.getByRole("alert"), "default_lease_ttl");
  await fill(page, { "Default lease TTL": "90m" });
  await submit(page, "Save");
  await see(page, "1h30m");
  await t.inspect(page, "mount");
  await control(page, "Move").click();
  await fill(page, { "New path": "teams/new" });
  await submit(page, "Move");
  await page.getByRole("heading", { name: "teams/new/" }).waitFor();
  await control(page, "Engines").click();
  await see(page, MARKUP);
  await t.inspect(page, "engines");
  await control(page, "teams/new/").click();
  await tab(page, "Mount");
  await control(page, "Disable engine").click();
  await fill(page, { "Type teams/new to confirm": "teams/new" });
  await submit(page, "Disable");
  await control(page, "secret/").waitFor();
  assert(!("teams/new/" in (await t.cluster.read("sys/mounts"))));
});

test("forms: a user is created, edited and deleted, and the CLI command does the same", {}, async (t) => {
  const page = await t.admin("auth/userpass/");
  await control(page, "New user").click();
  await fill(page, { Name: "mika", Password: "hunter2", "Token policies 1": "team", "Token TTL": "45m" });
  await submit(page, "Create user");
  await see(page, "The user mika already exists");
  await fill(page, { Name: "mika/password" });
  await submit(page, "Create user");
  await see(page, "cannot contain a slash");
  await fill(page, { Name: "by-cli", "Token policies 2": "it's" });
  const command = await commandIn(page);
  assert.doesNotMatch(command, /hunter2/);
  assert.equal(await field(page, "Password").getAttribute("type"), "password");
  t.cluster.shell(command, { "password.txt": "hunter2" });
  await fill(page, { Name: "by-form" });
  await t.inspect(page, "user-new");
  await submit(page, "Create user");
  await control(page, "Edit").click();
  assert.deepEqual(
    await t.cluster.read("auth/userpass/users/by-form"),
    await t.cluster.read("auth/userpass/users/by-cli"),
  );
  await fill(page, { "Token max TTL": "2h" });
  await submit(page, "Save");
  await control(page, "Edit").waitFor();
  await t.inspect(page, "user");
  const user = await t.cluster.read("auth/userpass/users/by-form");
  assert.deepEqual([user.token_ttl, user.token_max_ttl, user.token_policies], [2700, 7200, ["team", "it's"]]);
  for (const name of ["by-form", "by-cli"])
    await t.cluster.write(`auth/userpass/login/${name}`, { password: "hunter2" });
  await control(page, "Delete").click();
  await submit(page, "Delete");
  await see(page.getByRole("row", { name: "by-cli" }), "45m");
  await gone(control(page, "by-form"));
  await t.inspect(page, "users");
});

test("forms: an AppRole yields working credentials, which stay masked", {}, async (t) => {
  const page = await t.admin("auth?new=1&type=approle");
  await submit(page, "Enable method");
  await control(page, "New role").click();
  await fill(page, { Name: "deploy" });
  await submit(page, "Create role");
  await tab(page, "Get role ID");
  await submit(page, "Get role ID");
  const roleId = await copy(page, "role_id");
  await tab(page, "Generate secret ID");
  await submit(page, "Generate secret ID");
  const secretId = await copy(page, "secret_id");
  assert(!(await everythingIn(page)).includes(secretId));
  await t.cluster.write("auth/approle/login", { role_id: roleId, secret_id: secretId });
});

test("forms: a Kubernetes role is created, and its token stays masked", {}, async (t) => {
  // The auth method has the same type, and a `config` with other fields.
  await t.cluster.write("sys/auth/workloads", { type: "kubernetes" });
  await t.cluster.write("sys/mounts/workloads", { type: "kubernetes" });
  const page = await t.admin("engines/workloads/?tab=configuration&edit=configuration");
  await field(page, "Service account JWT").waitFor();
  await gone(field(page, "Token reviewer JWT"));

  await page.goto(`${t.cluster.nodes[0].url}/ui/engines/workloads/`);
  await control(page, "New role").click();
  await fill(page, { Name: "deploy", "Allowed Kubernetes namespaces 1": "shop", "Service account name": "deployer" });
  await submit(page, "Create role");
  await tab(page, "Generate credentials");
  await fill(page, { "Kubernetes namespace": "shop", TTL: "15m" });
  assert.equal(await commandIn(page), "tenure write workloads/creds/deploy kubernetes_namespace=shop ttl=15m");

  // The test has no Kubernetes cluster, so it supplies the response.
  const data = {
    service_account_name: "deployer",
    service_account_namespace: "checkout",
    service_account_token: "issued-token",
  };
  await page.route("**/v1/workloads/creds/deploy", (route) => route.fulfill({ json: { data } }));
  const request = page.waitForRequest("**/v1/workloads/creds/deploy");
  await submit(page, "Generate credentials");
  assert.deepEqual((await request).postDataJSON(), { kubernetes_namespace: "shop", ttl: "15m" });

  const result = page.getByRole("region", { name: "Result" });
  await see(result, "deployer");
  await see(result, "checkout");
  assert.doesNotMatch(await everythingIn(page), /issued-token/);
  assert.equal(await copy(page, "service_account_token"), "issued-token");
});

test("forms: a CA issues and revokes a certificate, and editing a role resets nothing", {}, async (t) => {
  await t.cluster.write("sys/mounts/pki", { type: "pki" });
  await t.cluster.write("pki/roles/web", {
    allowed_domains: ["example.com"],
    key_type: "ec",
    client_flag: false,
    ou: ["a, b"],
    max_ttl: "72h",
  });
  const before = await t.cluster.read("pki/roles/web");
  const page = await t.admin("engines/pki/?tab=issuers");
  await control(page, "Generate root").click();
  await fill(page, { "Common name": "Example Root", "Issuer name": "root" });
  await field(page, "Key type").selectOption("ec");
  await submit(page, "Generate root");
  await control(page, "Copy certificate").waitFor();
  await control(page, "pki").click();
  await control(page, "web").click();
  await control(page, "Edit").click();
  await field(page, "Allow subdomains").check();
  await t.cluster.write("pki/roles/web", { ...before, server_flag: false });
  await submit(page, "Save");
  await submit(page, "Lift and save");
  await tab(page, "Issue certificate");
  assert.deepEqual(await t.cluster.read("pki/roles/web"), { ...before, allow_subdomains: true, server_flag: false });
  await fill(page, { "Common name": "example.org" });
  await submit(page, "Issue certificate");
  await see(page.getByRole("alert"), "not allowed by this role");
  await fill(page, { "Common name": "www.example.com" });
  const held = new Promise<Route>((resolve) => void page.route("**/pki/issue/web", resolve, { times: 1 }));
  await submit(page, "Issue certificate");
  const issuing = await held;
  assert.match(await declining(page, () => tab(page, "Details")), /still in progress/);
  await issuing.fallback();
  assert.equal(new X509Certificate(await copy(page, "certificate")).subject.includes("CN=www.example.com"), true);
  assert.doesNotMatch(await everythingIn(page), /PRIVATE KEY/);
  await t.inspect(page, "pki-issue");
  for (const leave of [
    () => tab(page, "Details"),
    () => submit(page, "Issue certificate"),
    () => control(page, "Sign out").click(),
  ]) {
    assert.match(await declining(page, leave), /cannot be shown again/);
  }
  assert.match(await copy(page, "private_key"), /PRIVATE KEY/);
  await gone(page.getByText("shown only once"));
  await control(page, "pki").click();
  await tab(page, "Certificates");
  await page.getByRole("row", { name: "www.example.com" }).waitFor();
  await t.inspect(page, "pki-certificates");
  await page.getByRole("row", { name: "www.example.com" }).getByRole("link").click();
  await tab(page, "Revoke");
  await submit(page, "Revoke");
  await control(page.getByRole("dialog"), "Revoke").click();
  await see(page, "Revocation time");
  assert.equal((await t.cluster.read<{ keys: string[] }>("pki/certs/revoked?list=true")).keys.length, 1);
  await control(page, "pki").click();
  await tab(page, "Certificates");
  await see(page.getByRole("row", { name: "www.example.com" }), "Revoked");
  await gone(page.getByRole("row", { name: "Example Root" }).getByText("Revoked"));
  await t.inspect(page, "pki-revoked");
  await tab(page, "All operations");
  await page.getByRole("searchbox").fill("ca/pem");
  await t.inspect(page, "operations");
  await control(page, "Read ca/pem").click();
  const [file] = await Promise.all([page.waitForEvent("download"), submit(page, "Read")]);
  assert.equal(file.suggestedFilename(), "pki-ca-pem");
});

test("forms: a SPIFFE name is denied and allowed again, and compromised keys are replaced", {}, async (t) => {
  await t.cluster.write("sys/mounts/mesh", { type: "spiffe" });
  const trust = () => t.cluster.read<{ x509_authorities: string[] }>("mesh/trust/current");
  const page = await t.admin("engines/mesh/?tab=configuration&edit=configuration");
  const dialog = page.getByRole("dialog");
  await fill(page, { "Trust domain": "example.org" });
  await submit(page, "Save");
  await see(page.locator(".facts"), "example.org");
  await t.inspect(page, "spiffe-configuration");

  await tab(page, "Roles");
  await control(page, "New role").click();
  await fill(page, { Name: "shop", Template: '{"sub": "/ns/shop/sa/{{identity.entity.name}}"}' });
  await submit(page, "Create role");
  await control(page, "Mint JWT").waitFor();
  await control(page, "mesh").click();
  await see(page.getByRole("row", { name: "shop" }), "1h");
  await t.inspect(page, "spiffe-roles");

  await tab(page, "Denied names");
  await control(page, "Deny name").click();
  await fill(page, { Path: "ns/shop/sa/orders" });
  await submit(page, "Deny name");
  await see(dialog, "spiffe://example.org/ns/shop/sa/orders");
  await t.inspect(page, "spiffe-deny");
  await submit(page, "Deny name");
  await see(page.getByRole("region", { name: "Result" }), "spiffe://example.org/ns/shop/sa/orders");
  await control(page, "Denied names").click();
  await control(page, "ns/shop/sa/orders").waitFor();
  await t.inspect(page, "spiffe-denied");

  await control(page, "ns/shop/sa/orders").click();
  await control(page, "Lift").click();
  await see(dialog, "Earlier ones stay denied");
  assert.doesNotMatch(await dialog.innerText(), /cannot be undone/);
  await submit(page, "Lift");
  await see(page, "No denied names yet");

  // Only a compromised rotation asks, because it removes the earlier CAs.
  await tab(page, "Configuration");
  await control(page, "Rotate keys").click();
  await submit(page, "Rotate keys");
  await see(page, "JWT signs from");
  assert.equal((await trust()).x509_authorities.length, 2);
  await field(page, "Compromised").check();
  await submit(page, "Rotate keys");
  await see(dialog, "deletes every CA and JWT key of mesh/");
  await fill(page, { "Type mesh to confirm": "mesh" });
  await submit(page, "Rotate keys");
  await gone(dialog);
  assert.equal((await trust()).x509_authorities.length, 1);
});

test("forms: a TOTP key shows its QR code once, and its codes validate", {}, async (t) => {
  await t.cluster.write("sys/mounts/totp", { type: "totp" });
  const page = await t.admin("engines/totp/?new=1");
  await fill(page, { Name: "vpn", Issuer: "Example", "Account name": "mika" });
  await field(page, "Generate").check();
  await submit(page, "Create key");
  await control(page, "Reveal QR code").click();
  await page.waitForFunction(
    () => document.querySelector("canvas")?.getContext("2d")?.getImageData(100, 100, 1, 1).data[3] === 255,
  );
  assert.doesNotMatch(await everythingIn(page), /otpauth:/);
  await t.inspect(page, "totp-key");
  await control(page, "Done").click();
  await tab(page, "Get code");
  await submit(page, "Get code");
  const code = await copy(page, "code");
  await tab(page, "Validate code");
  await fill(page, { Code: code });
  await submit(page, "Validate code");
  await see(page.getByRole("region", { name: "Result" }), "Yes");
});

test("forms: an entity gets an alias and a group", {}, async (t) => {
  const page = await t.admin("identity?new=1");
  await fill(page, { Name: "Ada L", "Policies 1": "team", "Metadata key 1": "desk", "Metadata value 1": MARKUP });
  await submit(page, "Create entity");
  await see(page, MARKUP);
  await t.inspect(page, "entity");
  const { id } = await t.cluster.read<{ id: string }>("identity/entity/name/Ada%20L");
  const { accessor } = await t.cluster.read<{ accessor: string }>("sys/auth/userpass");
  await page.goto(page.url().replace(/\?.*/, "?tab=entity-aliases&new=1"));
  await fill(page, { Name: "ada", "Mount accessor": accessor, "Canonical ID": id });
  await page.locator(`option[value="${id}"]`, { hasText: "Ada L" }).waitFor({ state: "attached" });
  await submit(page, "Create alias");
  await control(page, "Edit").click();
  await fill(page, { Name: "ada.l" });
  await submit(page, "Save");
  await see(page.locator(".facts"), "ada.l");
  await page.goto(page.url().replace(/\?.*/, "?tab=groups&new=1"));
  await fill(page, { Name: "analysts", "Member entity IDs 1": id });
  await submit(page, "Create group");
  await control(page, "Edit").waitFor();
  const entity = await t.cluster.read<{ aliases: { name: string }[]; group_ids: string[] }>(`identity/entity/id/${id}`);
  assert.deepEqual([entity.aliases.map(({ name }) => name), entity.group_ids.length], [["ada.l"], 1]);
});

test("forms: a member wraps and unwraps data, and is offered no administration", {}, async (t) => {
  const page = await t.member("tools");
  await fill(page, { Data: '{"name": "wrapped-value", "n": 12345678901234567890123}' });
  assert.equal(await commandIn(page), "tenure write -wrap-ttl=30m sys/wrapping/wrap @request.json");
  await submit(page, "Wrap");
  const token = await copy(page, "token");
  await t.inspect(page, "wrap");
  await tab(page, "Unwrap");
  await fill(page, { Token: token });
  assert(!(await commandIn(page)).includes(token));
  await submit(page, "Unwrap");
  assert.equal(await copy(page, "n"), "12345678901234567890123");
  assert.doesNotMatch(await everythingIn(page), /wrapped-value/);
  await submit(page, "Unwrap");
  await see(page.getByRole("alert"), "wrapping token is not valid");

  await gone(control(page, "Identity").or(control(page, "Settings")).or(control(page, "Random")));
  await control(page, "Engines").click();
  await control(page, "secret/").waitFor();
  await gone(control(page, "Enable engine"));
  await control(page, "Auth methods").click();
  await control(page, "userpass/").click();
  await see(page, "Your token allows no operations here");
});

test("forms: editing one field keeps the others, also where a write replaces the object", {}, async (t) => {
  for (const type of ["database", "aws", "pki", "transit", "totp"])
    await t.cluster.write(`sys/mounts/edit-${type}`, { type });
  await t.cluster.write("sys/auth/edit-oidc", { type: "oidc" });
  await t.cluster.write("edit-pki/root/generate/internal", {
    common_name: "Root",
    issuer_name: "root",
    key_type: "ec",
  });
  // No database is needed without verification, so any address of the test's own will do.
  const connection = {
    plugin_name: "postgresql-database-plugin",
    connection_url: `postgresql://app:hunter2@${new URL(t.cluster.nodes[0].url).host}/app`,
    verify_connection: false,
  };
  const statements = ['CREATE ROLE "{{name}}"\r\n  LOGIN;', "GRANT a, b TO c;"];
  const cases: [
    view: string,
    path: string,
    created: object | undefined,
    label: string,
    text: string,
    changed: object,
  ][] = [
    [
      "settings?item=one",
      "sys/quotas/rate-limit/one",
      { path: "edit-totp/", rate: 2, interval: "90s", block_interval: "5s" },
      "Rate",
      "7",
      { rate: 7 },
    ],
    [
      "settings?tab=lease-quotas&item=one",
      "sys/quotas/lease-count/one",
      { path: "edit-totp/", max_leases: 5 },
      "Max leases",
      "6",
      { max_leases: 6 },
    ],
    [
      "auth/token/?item=one",
      "auth/token/roles/one",
      { allowed_policies: ["team"], orphan: true, renewable: false },
      "Token period",
      "1h",
      { token_period: 3600, period: 3600 },
    ],
    [
      "auth/edit-oidc/?item=one",
      "auth/edit-oidc/role/one",
      { user_claim: "sub", allowed_redirect_uris: ["http://127.0.0.1/"], bound_claims: { a: ["b", "c"] } },
      "Groups claim",
      "teams",
      { groups_claim: "teams" },
    ],
    [
      "engines/edit-database/?tab=connections&item=one",
      "edit-database/config/one",
      connection,
      "Allowed roles 1",
      "one",
      { allowed_roles: ["one"] },
    ],
    [
      "engines/edit-database/?item=one",
      "edit-database/roles/one",
      { db_name: "one", creation_statements: statements },
      "Max TTL",
      "2h",
      { max_ttl: 7200 },
    ],
    [
      "engines/edit-aws/?tab=configuration",
      "edit-aws/config/lease",
      { lease: "1h", lease_max: "3h" },
      "Lease",
      "2h",
      { lease: "2h0m0s" },
    ],
    [
      "engines/edit-pki/?tab=issuers&item=default",
      "edit-pki/issuer/default",
      undefined,
      "Issuer name",
      "renamed",
      { issuer_name: "renamed" },
    ],
    [
      "engines/edit-transit/?item=one",
      "edit-transit/keys/one",
      { exportable: true },
      "Auto rotate period",
      "48h",
      { auto_rotate_period: 172800 },
    ],
  ];
  const page = await t.admin("tools");
  for (const [view, path, created, label, text, changed] of cases) {
    if (created) await t.cluster.write(path, created);
    const before = await t.cluster.read(path);
    await page.goto(`${t.cluster.nodes[0].url}/ui/${view}`);
    await control(page, "Edit").or(control(page, "Edit Leases")).click();
    await fill(page, { [label]: text });
    if (created === connection) {
      await page.getByText("More options").click();
      await field(page, "Verify connection").uncheck();
      const redacted = await field(page, "Connection URL").inputValue();
      await fill(page, { "Connection URL": `${redacted}2` });
      await submit(page, "Save");
      await see(page.getByRole("alert"), "Enter the complete value");
      await fill(page, { "Connection URL": redacted });
    }
    await submit(page, "Save");
    await page.locator(".toast").or(page.getByRole("alert")).first().waitFor();
    assert.deepEqual(await page.getByRole("alert").allTextContents(), [], path);
    // A new lease quota counts in the background.
    assert.deepEqual(
      { ...(await t.cluster.read(path)), counting: false },
      { ...before, ...changed, counting: false },
      path,
    );
  }
});

test("forms: every tab of every backend opens", {}, async (t) => {
  const mounts = [
    ...["kv-v2", "database", "aws", "kubernetes", "pki", "spiffe", "ssh", "transit", "totp"].map((type) => [
      "mounts",
      "engines",
      type,
    ]),
    ...["approle", "aws", "cert", "github", "jwt", "kubernetes", "ldap", "oidc"].map((type) => ["auth", "auth", type]),
  ];
  for (const [table, , type] of mounts) await t.cluster.write(`sys/${table}/tour-${type}`, { type });
  const page = await t.admin("settings");
  for (const path of [
    "settings",
    "identity",
    "mfa",
    "tools",
    "auth/token/",
    ...mounts.map(([, section, type]) => `${section}/tour-${type}/`),
  ]) {
    await page.goto(`${t.cluster.nodes[0].url}/ui/${path}`);
    await page.locator(".tabs").waitFor();
    const names = await page.locator(".tabs a").allTextContents();
    assert(!["All operations", "Mount"].includes(names[0] ?? ""), `${path} has no tabs of its own`);
    for (const name of names) {
      await tab(page, name);
      await page.locator("main").locator(".table, .card, form").first().waitFor();
      await gone(page.locator(".state.loading"));
      assert.deepEqual(await page.getByRole("alert").allTextContents(), [], `${path} ${name}`);
    }
  }
});

test("forms: the catalog names only endpoints and fields that the server declares", { quick: true }, async (t) => {
  const types = Object.keys(CATALOG).filter(
    (kind) => !["identity", "mfa", "tools", "system", "auth/token"].includes(kind),
  );
  const table = (kind: string) =>
    kind.startsWith("auth/") ? `sys/auth/catalog-${kind.slice(5)}` : `sys/mounts/catalog-${kind}`;
  for (const kind of types)
    await t.cluster.write(table(kind), { type: kind === "kv" ? "kv-v2" : kind.replace("auth/", "") });
  const document = JSON.parse(
    await t.cluster.send("GET", "sys/internal/specs/openapi?generic_mount_paths=true"),
  ) as OpenApi;
  for (const kind of types) await t.cluster.send("DELETE", table(kind));
  const fixed: Record<string, string> = {
    identity: "identity",
    mfa: "identity",
    tools: "sys",
    system: "sys",
    "auth/token": "auth/token",
    kv: "{kv_v2_mount_path}",
  };
  const missing: string[] = [];
  for (const [kind, sections] of Object.entries(CATALOG)) {
    const declared = operations(document, `/${fixed[kind] ?? kind.replace(/\w+$/, "{$&_mount_path}")}/`);
    const expect = (method: string, paths: (string | false | undefined)[], fields = "") => {
      const found = declared.filter(
        (each) => each.method === method && paths.some((path) => path && shapeOf(path) === each.shape),
      );
      if (found.length === 0) missing.push(`${kind}: ${method} ${paths[0]}`);
      for (const name of fields.split(" ").filter(Boolean))
        if (!found.some((each) => each.fields.some((field) => field.name === name)))
          missing.push(`${kind}: ${paths[0]} ${name}`);
    };
    const expectReplaces = (path: string) => {
      const writer = declared.find((each) => each.method === "POST" && each.shape === shapeOf(path));
      if (!writer?.object?.replaces && /replace|reset/i.test(writer?.summary ?? ""))
        missing.push(`${kind}: ${path} replaces`);
    };
    for (const section of sections) {
      if ("settings" in section) for (const { path } of section.settings) expectReplaces(path);
      if ("list" in section && section.update !== false) expectReplaces(section.update ?? section.item);
      const tasks = [...(section.tasks ?? []), ...("list" in section ? (section.itemTasks ?? []) : [])];
      for (const { method = "POST", path, fields } of tasks) expect(method, [path], fields);
      if ("settings" in section)
        for (const { path, fields } of section.settings) expect(fields ? "POST" : "GET", [path], fields);
      if (!("list" in section)) continue;
      expect("LIST", [section.list]);
      expect("GET", [section.item]);
      if (section.fields) expect("POST", [section.item, section.create, section.update], section.fields);
    }
  }
  const inUrls = operations(document, "/").flatMap(({ method, fields }) =>
    method === "POST" || method === "PATCH" ? [] : fields,
  );
  assert.deepEqual(
    inUrls.filter((field) => field.name === "token" || field["x-tenure-sensitive"]),
    [],
  );
  const all = operations(document, "/").flatMap(({ template, fields }) =>
    fields.map((field) => ({ ...field, template })),
  );
  const files = all.filter(
    ({ type, items, enum: choices, description = "" }) =>
      (items?.type ?? type) === "string" && !choices && /PEM-encoded|in PEM|OpenPGP|in HCL/.test(description),
  );
  assert.deepEqual(
    files.filter((field) => !field["x-tenure-multiline"]).map(({ template, name }) => `${template} ${name}`),
    [],
  );
  const uncataloged = (document["x-tenure-mount-types"] ?? [])
    .map(({ kind, type }) => (kind === "auth" ? `auth/${type}` : type.replace(/-v\d$/, "")))
    .filter((kind) => !(kind in CATALOG));
  assert.deepEqual([uncataloged, missing], [[], []]);
});
