// The forms and pages of a database's static roles, against PostgreSQL.
import assert from "node:assert/strict";
import type { Page } from "playwright-core";
import { commandIn, control, everythingIn, field, fill, gone, MARKUP, see, submit, tab } from "./harness/browser";
import { fact } from "./harness/forms";
import { type Postgres, startPostgres } from "./harness/postgres";
import { type Context, test } from "./harness/runner";
import { until } from "./harness/servers";

const FIRST_PASSWORD = "first-password";
const ADOPTED = { db_name: "pg", username: "report", skip_import_rotation: true, password: FIRST_PASSWORD };

/** Runs `steps` with a mount whose connection `pg` has the users `report` and `report_b`. */
async function withDatabase(t: Context, mount: string, steps: (database: Postgres) => Promise<void>): Promise<void> {
  const database = await startPostgres();

  try {
    for (const user of ["report", "report_b"]) database.sql(`CREATE ROLE ${user} LOGIN PASSWORD '${FIRST_PASSWORD}'`);
    await t.cluster.write(`sys/mounts/${mount}`, { type: "database" });
    await t.cluster.write(`${mount}/config/pg`, { ...database.connection, allowed_roles: "*" });

    await steps(database);
  } finally {
    await t.cluster.send("DELETE", `sys/mounts/${mount}`).finally(database.close);
  }
}

async function save(page: Page): Promise<void> {
  await submit(page, "Save");
  await control(page, "Edit").waitFor();
}

async function getCredentials(page: Page): Promise<void> {
  await tab(page, "Get credentials");
  await submit(page, "Get credentials");
  await fact(page, "Username").waitFor();
}

test("static roles: a password is adopted, corrected and never shown", {}, (t) =>
  withDatabase(t, "adopting", async (database) => {
    const page = await t.admin("engines/adopting/?tab=static-roles&new=1");
    await fill(page, { Name: "report", "DB name": "pg", Username: "report", Password: "mistyped-password" });
    await field(page, "Skip import rotation").check();
    await field(page, "Disable automated rotation").check();
    assert.equal(await field(page, "Password").getAttribute("type"), "password");
    assert.match(await commandIn(page), /password=@password\.txt/);
    assert.doesNotMatch(await page.locator("main").innerText(), /mistyped-password/);
    await t.inspect(page, "static-role-new");

    await submit(page, "Create role");
    await see(fact(page, "Next rotation"), "Only on request");
    await see(page, "Password adopted");
    assert.doesNotMatch(await everythingIn(page), /mistyped-password/);
    await t.inspect(page, "static-role-adopted");

    await control(page, "Edit").click();
    assert.equal(await field(page, "Password").inputValue(), "");
    assert.equal(await field(page, "Skip import rotation").count(), 0);

    await fill(page, { Password: FIRST_PASSWORD });
    await save(page);
    const { password } = await t.cluster.read<{ password: string }>("adopting/static-creds/report");
    assert.equal(database.sql("SELECT current_user", { username: "report", password }), "report");

    await getCredentials(page);
    assert.equal(await fact(page, "TTL").count(), 0);
    assert(!(await everythingIn(page)).includes(password));

    await t.cluster.write("adopting/rotate-role/report");
    await tab(page, "Details");
    await see(page, "Last rotation");
    await control(page, "Edit").click();
    await field(page, "Rotation period").waitFor();
    assert.equal(await field(page, "Password").count(), 0);
  }),
);

test("static roles: the form switches between a period, a schedule and manual rotation", {}, (t) =>
  withDatabase(t, "scheduling", async () => {
    const path = "scheduling/static-roles/report";
    const timing = async () => {
      const role = await t.cluster.read(path);
      return [role.rotation_period, role.rotation_schedule, role.rotation_window];
    };
    await t.cluster.write(path, { ...ADOPTED, rotation_period: "24h" });

    const page = await t.admin("engines/scheduling/?tab=static-roles&item=report&edit=1");
    await fill(page, { "Rotation schedule": "0" });
    await fill(page, { "Rotation schedule": "" });
    assert.notEqual(await field(page, "Rotation period").inputValue(), "");

    await fill(page, { "Rotation schedule": "0 3 30 2 *", "Rotation window": "2h" });
    assert.equal(await field(page, "Rotation period").inputValue(), "");

    await submit(page, "Save");
    await see(page.getByRole("alert"), "rotation_schedule");
    assert.deepEqual(await timing(), [86400, undefined, undefined]);

    await fill(page, { "Rotation schedule": "0 3 * * SAT" });
    await t.inspect(page, "static-role-edit");
    await save(page);
    assert.deepEqual(await timing(), [undefined, "0 3 * * SAT", 7200]);
    await see(fact(page, "Next rotation"), "03:00:00 UTC");

    await getCredentials(page);
    await see(fact(page, "Rotation schedule"), "0 3 * * SAT");
    await see(fact(page, "Rotation window"), "2h");
    await t.inspect(page, "static-role-credentials");

    await tab(page, "Details");
    await control(page, "Edit").click();
    await fill(page, { "Rotation window": "" });
    await save(page);
    assert.deepEqual(await timing(), [undefined, "0 3 * * SAT", undefined]);

    await t.cluster.write(path, { rotation_window: "1h" });
    await control(page, "Edit").click();
    await fill(page, { "Rotation period": "12h" });
    await save(page);
    assert.deepEqual(await timing(), [43200, undefined, undefined]);

    await control(page, "Edit").click();
    await field(page, "Disable automated rotation").check();
    await save(page);
    await see(fact(page, "Next rotation"), "Only on request");
    assert.equal(await page.locator(".toast.warning", { hasText: "did not change" }).count(), 0);
  }),
);

test("static roles: a second user is added, and a rotation warns of the previous credential", {}, (t) =>
  withDatabase(t, "alternating", async () => {
    await t.cluster.write("alternating/static-roles/report", { ...ADOPTED, rotation_period: "24h" });

    const page = await t.admin("engines/alternating/?tab=static-roles&item=report&edit=1");
    await fill(page, { "Alternate username": "report_b" });
    await save(page);
    assert.equal(await fact(page, "Served user").innerText(), "report");

    await tab(page, "Rotate password");
    await submit(page, "Rotate password");
    await see(page.locator(".reports"), /previous/);
    await t.inspect(page, "static-role-rotated");

    await tab(page, "Details");
    await see(fact(page, "Served user"), "report_b");

    await control(page, "Edit").click();
    await field(page, "Rotation period").waitFor();
    assert.equal(await field(page, "Alternate username").count(), 0);
  }),
);

test("static roles: the list names the served user, and its filter finds both users", {}, (t) =>
  withDatabase(t, "serving", async () => {
    const manual = { ...ADOPTED, disable_automated_rotation: true };
    await t.cluster.write("serving/static-roles/one", { ...manual, username: "billing" });
    await t.cluster.write("serving/static-roles/two", { ...manual, alternate_username: "report_b" });

    const page = await t.admin("engines/serving/?tab=static-roles");
    const row = (name: string) => page.getByRole("row").filter({ has: control(page, name) });
    await see(page.getByRole("columnheader"), "Served user");
    await see(row("one"), /^billing$/);
    await see(row("two"), /^report$/);

    await field(page, "Filter static roles").fill("report_b");
    await gone(row("one"));
    await see(row("two"), /^report$/);

    await t.cluster.write("serving/rotate-role/two");
    await page.reload();
    await see(row("two"), /^report_b$/);
    assert.equal(
      await row("two")
        .getByText(/^report$/)
        .count(),
      0,
    );
  }),
);

test("static roles: failed, overdue and interrupted rotations are reported", {}, (t) =>
  withDatabase(t, "failing", async (database) => {
    database.sql("CREATE ROLE audit LOGIN");
    const roles = {
      healthy: { rotation_period: "24h" },
      rejected: {
        username: "report_b",
        rotation_period: "24h",
        rotation_statements: [`SELECT '${MARKUP}'::int, '{{password}}'`],
      },
      late: { rotation_period: "5s", username: "dropped" },
      interrupted: {
        username: "audit",
        rotation_period: "24h",
        rotation_statements: ["SELECT pg_terminate_backend(pg_backend_pid()), '{{password}}'"],
      },
    };
    for (const [name, settings] of Object.entries(roles))
      await t.cluster.write(`failing/static-roles/${name}`, { ...ADOPTED, ...settings });

    await assert.rejects(t.cluster.write("failing/rotate-role/rejected"));
    await assert.rejects(t.cluster.write("failing/rotate-role/interrupted"));

    // No attempt starts for a role that is not allowed, so it is never pending.
    await t.cluster.write("failing/config/pg", { allowed_roles: "healthy,rejected,interrupted" });
    await until("a rotation is blocked", async () => {
      const role = await t.cluster.read<{ last_rotation_error?: string }>("failing/static-roles/late");
      return role.last_rotation_error?.includes("allowed_roles");
    });

    const page = await t.admin("engines/failing/?tab=static-roles");
    const row = (name: string) => page.getByRole("row").filter({ has: control(page, name) });
    await see(row("late"), "Overdue");
    await see(row("rejected"), "Failed");
    await see(row("interrupted"), "Pending");
    assert.equal(await row("healthy").locator(".badge").count(), 0);
    await t.inspect(page, "static-roles");

    await control(page, "rejected").click();
    await see(fact(page, "Last error"), "<img");
    await t.inspect(page, "static-role-failed");

    await page.goBack();
    await control(page, "interrupted").click();
    await see(page, "the served password may not work");
    await t.inspect(page, "static-role-pending");

    await getCredentials(page);
    await page.getByRole("region", { name: "Result" }).locator(".notice.warning").waitFor();
    assert.equal(await fact(page, "TTL").innerText(), "0");

    await page.goto(`${t.cluster.nodes[0].url}/ui/engines/failing/?tab=static-roles`);
    await field(page, "Filter static roles").fill("overdue");
    await control(page, "late").click();
    await see(page.getByRole("alert"), "The rotation is overdue");
    await see(fact(page, "Last error"), "allowed_roles");
    await t.inspect(page, "static-role-overdue");
  }),
);
