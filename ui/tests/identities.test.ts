// Entities, groups and aliases are shown by name.
import assert from "node:assert/strict";
import type { Page } from "playwright-core";
import { control, see, submit, tab } from "./harness/browser";
import { test } from "./harness/runner";
import { Cluster } from "./harness/servers";

/** Creates an entity with a generated name and an alias, and returns its ID. */
async function createPerson(cluster: Cluster, name: string): Promise<string> {
  const { accessor } = await cluster.read("sys/auth/userpass");
  const { id } = (await cluster.write<{ id: string }>("identity/entity")).data;
  await cluster.write("identity/entity-alias", { name, mount_accessor: accessor, canonical_id: id });

  return id;
}

const person = (page: Page, alias: string) => page.getByRole("link", { name: `${alias} (entity_` });

test("identities: members, groups and aliases link to each other by name", {}, async (t) => {
  const members = [await createPerson(t.cluster, "leaver"), await createPerson(t.cluster, "stayer")];
  const group = await t.cluster.write("identity/group", { name: "on-call", member_entity_ids: members });
  await t.cluster.write("identity/group", { name: "staff", member_group_ids: [group.data.id] });

  const page = await t.admin("identity?tab=groups&item=staff");
  await control(page, "on-call").click();
  await control(page, "staff").waitFor();
  await t.inspect(page, "group-members");
  await person(page, "leaver").click();
  await control(page, "leaver").click();
  await page.getByRole("heading", { name: "leaver" }).waitFor();
  await person(page, "leaver").click();
  await t.inspect(page, "entity-groups");
  await control(page, "on-call").first().click();

  await person(page, "leaver").waitFor();
  await control(page, "Edit").click();
  await page.getByRole("button", { name: /^Remove .*leaver/ }).click();
  await see(page.locator("del"), "leaver");
  await t.inspect(page, "group-edit");
  await submit(page, "Save");
  await see(page, "Saved the group");
  assert.deepEqual((await t.cluster.read("identity/group/name/on-call")).member_entity_ids, members.slice(1));
});

test("identities: names need only one way to read them", {}, async (t) => {
  const id = await createPerson(t.cluster, "auditor");
  await t.cluster.write("identity/group", { name: "audit", member_entity_ids: [id] });

  const grant = (path: string, capabilities: string[]) =>
    `path "identity/${path}" { capabilities = ${JSON.stringify(capabilities)} }\n`;
  const cases: [policy: string, shown: string][] = [
    [grant("entity/id/*", ["read"]), "auditor"],
    [grant("entity/name/*", ["read", "list"]), "auditor"],
    ["", "1 name could not be read"],
    [grant("entity/id/*", ["list"]), "auditor"],
  ];

  for (const [policy, shown] of cases) {
    const token = await t.cluster.tokenWith("group-reader", grant("group/name/*", ["read"]) + policy);
    await see(await t.signIn(token, "identity?tab=groups&item=audit"), shown);
  }
});

for (const { name, count, keyInfo } of [
  { name: "among thousands of entities", count: 2500, keyInfo: true },
  { name: "on a node that lists only IDs", count: 150, keyInfo: false },
]) {
  test(`identities: an alias is found ${name}`, {}, async (t) => {
    const cluster = await Cluster.dev(t.cluster.binary);
    try {
      await cluster.write("sys/auth/userpass", { type: "userpass" });
      const ids = [await createPerson(cluster, "needle")];
      await cluster.repeat(count, async (index) => ids.push(await createPerson(cluster, `user-${index}`)));
      await cluster.write("identity/group", { name: "everyone", member_entity_ids: ids });

      const page = await t.signIn(cluster.rootToken, "identity?tab=groups", cluster.nodes[0]);
      let reads = 0;
      page.on("request", (request) => (reads += Number(request.url().includes("/v1/identity/"))));
      if (!keyInfo)
        await page.route(/\/id\/\?list=true/, async (route) => {
          const { data } = (await (await route.fetch()).json()) as { data: { keys: string[] } };
          await route.fulfill({ json: { data: { keys: data.keys } } });
        });

      const search = async () => {
        await see(page.getByRole("table"), "user-");
        await page.getByRole("searchbox").fill("needle");
        await see(page.getByRole("table"), "needle");
      };

      await control(page, "everyone").click();
      await search();
      await t.inspect(page, "group-large");
      assert(!keyInfo || reads < 100, `${reads} requests`);

      await control(page, "Edit").click();
      await page.locator('button[aria-label^="Remove"][aria-label*="needle"]').click();
      await page.locator("main button[type=submit]").click();
      await see(page, `${count.toLocaleString("en-US")} entities`);

      await control(page, "Groups").click();
      for (const title of ["Entities", "Entity aliases"]) {
        await tab(page, title);
        await page.getByRole("table", { name: title }).waitFor();
        await search();
      }
      await person(page, "needle").waitFor();
    } finally {
      await cluster.stop();
    }
  });
}
