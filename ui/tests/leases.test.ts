import assert from "node:assert/strict";
import { Code } from "@connectrpc/connect";
import type { Page } from "playwright-core";
import { ListLeasesResponseSchema } from "../src/gen/tenure/v1/lease_pb";
import { control, field, gone, MARKUP, see, setHidden } from "./harness/browser";
import { startPostgres } from "./harness/postgres";
import { replaceResponse } from "./harness/responses";
import { type Context, test } from "./harness/runner";
import { Cluster } from "./harness/servers";

const GRANT_POLICY = `path "sys/leases/grant/*" { capabilities = ["update"] }`;

/** Grants a lease, and returns its ID. */
async function grant(t: Context, path: string, token?: string, ttl = "1h"): Promise<string> {
  const reply = await t.cluster.send(
    "POST",
    `sys/leases/grant/${path.split("/").map(encodeURIComponent).join("/")}`,
    { ttl },
    token,
  );
  return (JSON.parse(reply) as { lease_id: string }).lease_id;
}

const nameOf = (id: string) => id.slice(id.lastIndexOf("/") + 1);
const row = (page: Page, id: string) => page.getByRole("row").filter({ hasText: nameOf(id) });

test("leases: grants, renewals and revocations appear live", {}, async (t) => {
  const owner = await t.cluster.tokenWith("billing", GRANT_POLICY);
  const reader = await grant(t, "warehouse/creds/reader", owner);
  await grant(t, `warehouse/creds/${MARKUP}`, owner, "50m");
  const page = await t.signIn(t.cluster.rootToken, "leases");
  await see(row(page, reader), "token-billing");
  await see(page, MARKUP);
  await see(page, /^Live$/);
  const [writer, brief] = [
    await grant(t, "warehouse/creds/writer", owner),
    await grant(t, "warehouse/creds/reader", owner, "1s"),
  ];
  await see(row(page, writer), "token-billing");
  await see(row(page, brief), "Expired");
  await t.inspect(page, "leases");

  await control(page, `Renew ${nameOf(reader)}`).click();
  await field(page, "New TTL").fill("3h30m");
  await control(page.getByRole("dialog"), "Renew").click();
  await see(row(page, reader), "3h 29m");
  await control(page, `Revoke ${nameOf(reader)}`).click();
  await see(page, `tenure lease revoke ${reader}`);
  await control(page.getByRole("dialog"), "Revoke").click();
  await see(row(page, reader), "Revoked");

  // A hidden tab closes its stream, and catches up when it is visible again.
  await setHidden(page, true);
  await see(page, "Not live");
  const missed = await grant(t, "warehouse/creds/writer", owner);
  await setHidden(page, false);
  await row(page, missed).waitFor();

  await control(page, "Revoke warehouse/creds/").click();
  await see(page, "This revokes 3 leases");
  await see(page, "tenure lease revoke -prefix warehouse/creds");
  await t.inspect(page, "leases-revoke");
  await field(page, "Type revoke to confirm").fill("revoke");
  await control(page.getByRole("dialog"), "Revoke").click();
  await see(row(page, writer), "Revoked");
  await assert.rejects(t.cluster.write("sys/leases/lookup", { lease_id: writer }));
});

test("leases: without sudo on the whole list, an administrator still sees each engine's leases", {}, async (t) => {
  await t.cluster.write("sys/mounts/orders-db", { type: "database" });
  const [listed, unlisted] = [await grant(t, "orders-db/creds/app"), await grant(t, "unmounted/app")];
  const page = await t.admin("leases");
  await row(page, listed).waitFor();
  await see(page, /all leases under .*orders-db\//);
  assert.equal(await row(page, unlisted).count(), 0);
  await control(page, "Open a prefix").click();
  await field(page, "Prefix").fill("unmounted/");
  await control(page, "Open").click();
  await row(page, unlisted).waitFor();
  assert(page.url().endsWith("/ui/leases/unmounted"));
  await t.cluster.send("DELETE", "sys/mounts/orders-db");
});

test("leases: a member sees its own leases, and cannot revoke them", {}, async (t) => {
  const token = await t.cluster.tokenWith("reports", GRANT_POLICY);
  const page = await t.signIn(token, "leases");
  await see(page, "No leases");
  await see(page, /^Live$/);
  const [foreign, own] = [await grant(t, "reports/db"), await grant(t, "reports/db", token)];
  await control(page, `Renew ${nameOf(own)}`).waitFor();
  await gone(row(page, foreign));
  await gone(page.getByRole("button", { name: /^Revoke/ }));
  await t.inspect(page, "leases-member");
  await page.goto(`${t.cluster.nodes[0].url}/ui/leases/reports`);
  await see(page, "Your token does not allow this");
});

test("leases: a revocation counts the server's leases, not the loaded rows", {}, async (t) => {
  const [first = ""] = await Promise.all([1, 2, 3].map(() => grant(t, "counted/app")));
  const page = await t.signIn(t.cluster.rootToken, `leases/${first}`);
  await control(page, "Revoke counted/app/").click();
  await see(page, "This revokes 3 leases");

  // This token revokes the leases of all tokens, but lists only its own.
  const token = await t.cluster.tokenWith(
    "blind",
    `${GRANT_POLICY}\npath "sys/leases/revoke-prefix/*" { capabilities = ["update", "sudo"] }`,
  );
  await grant(t, "counted/app", token);
  const blind = await t.signIn(token, "leases");
  await control(blind, "Revoke counted/app/").click();
  await see(blind, "This revokes at least 1 lease");
  await t.inspect(blind, "leases-revoke-partial");
});

test("leases: a new owner is found by name, and its leases expire with it", {}, async (t) => {
  const page = await t.signIn(t.cluster.rootToken, "leases/capped");
  await see(page, /^Live$/);
  await page.getByRole("searchbox").fill("token-newcomer");
  const owner = await t.cluster.tokenWith("newcomer", GRANT_POLICY, { ttl: "20m" });
  const id = await grant(t, "capped/app", owner, "5m");

  await control(page, `Renew ${nameOf(id)}`).click();
  await field(page, "New TTL").fill("8h");
  await control(page.getByRole("dialog"), "Renew").click();
  await see(page, /Renewed for 8h, but it expires in 1\dm/);
  await see(row(page, id), /^1\dm/);
  await t.inspect(page, "leases-capped");

  await t.cluster.write("auth/token/renew", { token: owner, increment: "3h30m" });
  await control(page, "Refresh").click();
  await see(row(page, id), "3h 29m");
});

test("leases: a long list is not polled", {}, async (t) => {
  const page = await t.signIn(t.cluster.rootToken, "tools");
  const leases = Array.from({ length: 2001 }, (_, index) => ({ leaseId: `many/${index}` }));
  await replaceResponse(page, "ListLeases", ListLeasesResponseSchema, { leases });
  await page.clock.install();
  await control(page, "Leases").click();
  await see(page, "A list of this size");

  let lists = 0;
  page.on("request", (request) => (lists += Number(request.url().endsWith("/ListLeases"))));
  await page.clock.fastForward("01:00");
  await page.waitForResponse("**/seal-status");
  assert.equal(lists, 0);
});

test("leases: few vanished leases are looked up, and an unknown state is not shown", {}, async (t) => {
  const token = await t.cluster.tokenWith("unsure", GRANT_POLICY);
  await t.cluster.repeat(30, () => grant(t, "vanishing/app", token));
  const page = await t.signIn(token, "leases");
  await see(page, "30 leases");
  await see(page, /^Live$/);

  let lookups = 0;
  await page.route("**/LookupLease", (route) => {
    lookups += 1;
    return route.fulfill({
      contentType: "application/grpc-web+proto",
      headers: { "grpc-status": String(Code.PermissionDenied) },
    });
  });
  await t.cluster.write("sys/leases/revoke-prefix/vanishing");
  await see(page, "No leases");
  assert(lookups <= 20, `${lookups} lookups`);
});

test("leases: a revocation stays in progress while the database is down", {}, async (t) => {
  const [cluster, postgres] = await Promise.all([Cluster.dev(t.cluster.binary), startPostgres()]);

  try {
    await cluster.write("sys/mounts/database", { type: "database" });
    await cluster.write("database/config/shop", { ...postgres.connection, allowed_roles: ["app"] });
    await cluster.write("database/roles/app", {
      db_name: "shop",
      creation_statements: [`CREATE ROLE "{{name}}" LOGIN PASSWORD '{{password}}'`],
    });
    const policy = `path "database/creds/app" { capabilities = ["read"] }`;
    const [departing, member] = [await cluster.tokenWith("app", policy), await cluster.tokenWith("app", policy)];
    const issue = async (token: string) =>
      (JSON.parse(await cluster.send("GET", "database/creds/app", undefined, token)) as { lease_id: string }).lease_id;
    const [foreign, own] = [await issue(departing), await issue(member)];

    const page = await t.signIn(cluster.rootToken, "leases", cluster.nodes[0]);
    const memberPage = await t.signIn(member, "leases", cluster.nodes[0]);
    for (const each of [page, memberPage]) await see(each, /^Live$/);
    await postgres.close();
    await cluster.write("auth/token/revoke", { token: departing });
    await assert.rejects(cluster.write("sys/leases/revoke", { lease_id: own }));

    for (const [each, id] of [
      [page, foreign],
      [memberPage, own],
    ] as const) {
      await see(row(each, id), "Revoking");
      for (let list = 0; list < 2; list++) await each.waitForResponse("**/ListLeases");
      assert.match(await row(each, id).innerText(), /Revoking/);
    }
    await t.inspect(page, "leases-revoking");

    await cluster.write("sys/leases/revoke-force/database/creds/app");
    await see(row(page, foreign), "Revoked");
    await see(row(memberPage, own), "Revoked");
  } finally {
    await Promise.all([cluster.stop(), postgres.close()]);
  }
});
