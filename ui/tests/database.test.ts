// The database engine's forms for connections and dynamic roles, against PostgreSQL.
import assert from "node:assert/strict";
import type { Page } from "playwright-core";
import { commandIn, control, declining, everythingIn, field, fill, gone, see, submit, tab } from "./harness/browser";
import { copy, fact } from "./harness/forms";
import { type Postgres, startPostgres } from "./harness/postgres";
import { test } from "./harness/runner";
import { until } from "./harness/servers";

const OWNER = { username: "tenure", password: "owner-password" };
const CREATE_USER = `CREATE ROLE "{{name}}" LOGIN PASSWORD '{{password}}'\n  VALID UNTIL '{{expiration}}';`;

async function open(page: Page, list: string, item: string): Promise<void> {
  await control(page, "shop-db").click();
  await tab(page, list);
  await control(page, item).click();
}

async function createConnection(page: Page, { connection }: Postgres): Promise<void> {
  await control(page, "New connection").click();
  await field(page, "Plugin name").selectOption(connection.plugin_name ?? "");
  await fill(page, {
    Name: "pg",
    "Connection URL": connection.connection_url ?? "",
    Username: OWNER.username,
    Password: "mistyped-password",
    "Allowed roles 1": "app",
  });
  assert.doesNotMatch(await commandIn(page), /mistyped-password/);
  await submit(page, "Create connection");
  await see(page.getByRole("alert"), "password authentication failed");

  await fill(page, { Password: OWNER.password });
  await submit(page, "Create connection");
  await control(page, "Edit").waitFor();
  assert(!(await everythingIn(page)).includes(OWNER.password));
}

async function issueUser(page: Page) {
  await tab(page, "Generate credentials");
  await submit(page, "Generate credentials");
  await fact(page, "Username").waitFor();
  assert.match(await declining(page, () => tab(page, "Details")), /cannot be shown again/);

  return { username: (await fact(page, "Username").innerText()).trim(), password: await copy(page, "password") };
}

test("database: a connection and a role issue users, before and after a rotation, and are deleted", {}, async (t) => {
  const database = await startPostgres();
  try {
    database.sql(`CREATE ROLE ${OWNER.username} LOGIN SUPERUSER PASSWORD '${OWNER.password}'`);
    await t.cluster.write("sys/mounts/shop-db", { type: "database" });
    const page = await t.admin("engines/shop-db/?tab=connections");
    await createConnection(page, database);
    await t.inspect(page, "database-connection");

    await control(page, "shop-db").click();
    await control(page, "New role").click();
    await fill(page, { Name: "app", "DB name": "pg", "Creation statements 1": CREATE_USER, "Default TTL": "1h" });
    await submit(page, "Create role");
    const first = await issueUser(page);
    assert.equal(database.sql("SELECT current_user", first), first.username);
    await t.inspect(page, "database-credentials");

    await open(page, "Connections", "pg");
    await tab(page, "Rotate root password");
    await submit(page, "Rotate root password");
    await see(page.getByRole("dialog"), "never revealed");
    await submit(page, "Rotate root password");
    await see(page, "The request succeeded.");
    assert.throws(() => database.sql("SELECT 1", OWNER), /password authentication failed/);

    // An edit must keep the rotated password, which nobody knows.
    await tab(page, "Details");
    await control(page, "Edit").click();
    await page.getByText("More options").click();
    await fill(page, { "Max open connections": "3" });
    await submit(page, "Save");
    await control(page, "Delete").click();
    await submit(page, "Delete");
    await page.getByRole("dialog").getByRole("alert").waitFor();
    await t.inspect(page, "database-connection-in-use");
    await submit(page, "Cancel");

    await open(page, "Roles", "app");
    const second = await issueUser(page);
    assert.equal(database.sql("SELECT current_user", second), second.username);
    await tab(page, "Details");
    await control(page, "Delete").click();
    await see(page.getByRole("dialog"), "existing users remain");
    await submit(page, "Delete");
    await see(page, "No roles yet");

    await t.cluster.write("sys/leases/revoke-prefix/shop-db", { sync: true });
    await until("the users are dropped", () => database.sql("SELECT 1 FROM pg_roles WHERE rolname LIKE 'v-%'") === "");
    await tab(page, "Connections");
    await control(page, "pg").click();
    await control(page, "Delete").click();
    await see(page.getByRole("dialog"), "only copy");
    await submit(page, "Delete");
    await gone(page.getByRole("dialog"));
    await see(page, "No connections yet");
  } finally {
    await t.cluster.send("DELETE", "sys/mounts/shop-db").finally(database.close);
  }
});
