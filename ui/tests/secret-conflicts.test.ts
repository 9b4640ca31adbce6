// An edit meets another person's change, a failing server or a failover.
import assert from "node:assert/strict";
import type { Page, Route } from "playwright-core";
import { control, field, gone, see, seeInViewport, setHidden } from "./harness/browser";
import { type Context, test } from "./harness/runner";
import { confirm, editValue, get, live, put, save } from "./harness/secrets";
import { until } from "./harness/servers";

const rename = (t: Context, name: string, destination: string) =>
  t.cluster.write(`secret/move/${name}`, { destination });
const draftOf = (page: Page, key: string) => field(page, `Value of ${key}`).inputValue();
const blockWatch = (page: Page) => page.route("**/tenure.v1.KvService/Watch", (route) => route.abort());

/** Selects Save in the review, and returns the write before it reaches the server. */
async function holdSave(page: Page, name: string): Promise<Route> {
  let held: Route | undefined;
  await page.route(`**/v1/secret/data/${name}`, (route) =>
    held || route.request().method() !== "POST" ? route.fallback() : void (held = route),
  );
  await control(page, "Review changes").click();
  await control(page, "Save").click();

  return until("the write is sent", () => held);
}

test("conflicts: a save never overwrites another secret with the same name and version", {}, async (t) => {
  await put(t, "swapped", { password: "first" });
  const page = await t.admin("secrets");
  await blockWatch(page);
  for (const name of ["secret/", "swapped", "Edit"]) await control(page, name).click();
  await editValue(page, "password", () => "mine");

  const write = await holdSave(page, "swapped");
  await rename(t, "swapped", "swapped-away");
  await put(t, "swapped", { password: "theirs" });
  await write.continue();

  await see(page, "replaced this secret with another of the same name");
  assert.deepEqual(await get(t, "swapped"), { password: "theirs" });
  assert.equal(await draftOf(page, "password"), "mine");
});

test("conflicts: a hidden tab notices that its secret was replaced", {}, async (t) => {
  await put(t, "unattended", { first: "1" });
  const page = await t.admin("secrets/secret/");
  await setHidden(page, true);
  await control(page, "unattended").click();
  await control(page, "Reveal first").waitFor();

  await rename(t, "unattended", "unattended-away");
  await put(t, "unattended", { second: "2" });
  await setHidden(page, false);
  await control(page, "Reveal second").waitFor();
});

test("conflicts: an edit follows a rename, and recreates a removed secret only on request", {}, async (t) => {
  await put(t, "moving/old", { host: "db", password: "first" });
  const page = await t.admin("secrets/secret/moving/old?tab=edit");
  await live(page);
  await editValue(page, "password", () => "mine");

  await rename(t, "moving/old", "moved/new");
  await see(page, "renamed this secret to secret/moved/new");
  await gone(control(page, "Merge my changes"));
  await t.inspect(page, "secret-renamed");
  await control(page, "Use the new name").click();
  await save(page);
  assert.deepEqual(await get(t, "moved/new"), { host: "db", password: "mine" });
  await assert.rejects(t.cluster.read("secret/metadata/moving/old"), /404/);

  await control(page, "Edit").click();
  await editValue(page, "password", () => "again");
  await t.cluster.send("DELETE", "secret/metadata/moved/new");
  await see(page, "renamed or permanently deleted this secret");
  await control(page, "Recreate it here").click();
  await save(page);
  assert.deepEqual(await get(t, "moved/new"), { host: "db", password: "again" });
});

test("conflicts: a conflict on a long secret is in view", {}, async (t) => {
  const fields = Object.fromEntries(Array.from({ length: 27 }, (_, index) => [`key${index + 10}`, "first"]));
  await put(t, "long", fields);
  const page = await t.admin("secrets/secret/long?tab=edit");
  await editValue(page, "key36", () => "mine");

  const write = await holdSave(page, "long");
  await put(t, "long", { ...fields, key36: "theirs" });
  await write.continue();
  await gone(page.getByRole("dialog"));
  await seeInViewport(page, "You both changed key36");
  await t.inspect(page, "secret-long-conflict");
});

test("conflicts: a draft outlasts a failing server and a denial", {}, async (t) => {
  await put(t, "fragile", { password: "first" });
  const page = await t.admin("secrets/secret/fragile?tab=edit");
  await live(page);
  await editValue(page, "password", () => "mine");

  for (const [status, message] of [
    [500, "the disk is full"],
    [403, "permission denied"],
  ] as const) {
    await page.route("**/v1/secret/*/fragile", (route) => route.fulfill({ status, json: { errors: [message] } }));
    await control(page, "Review changes").click();
    await control(page, "Save").click();
    await see(page, `This view may be out of date. ${message}`);
    await see(page.getByRole("dialog"), message);
    await gone(page.locator(".watch.live"));
    await control(page.getByRole("dialog"), "Cancel").click();
    assert.equal(await draftOf(page, "password"), "mine");
  }
  await page.unroute("**/v1/secret/*/fragile");
  await save(page);
  assert.deepEqual(await get(t, "fragile"), { password: "mine" });
});

test(
  "conflicts: a save through a failover is reported as it happened, and keeps its draft",
  { cluster: true },
  async (t) => {
    const currentVersion = async () => (await t.cluster.read("secret/metadata/elected")).current_version;
    await put(t, "elected", { password: "first" });

    // The active node commits the write and dies. The standby's client gets no response, and repeats the request.
    const page = await t.admin("secrets/secret/elected?tab=edit", await t.cluster.standby());
    await editValue(page, "password", () => "second");
    let write = await holdSave(page, "elected");
    await write.fetch();
    await (await t.cluster.leader()).kill();
    await write.abort();
    await see(page, "Saved version 2");
    assert.equal(await currentVersion(), 2);
    await t.cluster.heal();

    // The node that serves the page dies too, so the outcome stays unknown until it is back.
    for (const [password, isCommitted] of [
      ["third", true],
      ["fourth", false],
    ] as const) {
      const leader = await t.cluster.leader();
      const stranded = await t.admin("secrets/secret/elected?tab=edit", leader);
      await editValue(stranded, "password", () => password);
      write = await holdSave(stranded, "elected");
      if (isCommitted) await write.fetch();
      await leader.kill();
      await write.abort();

      // Ends the retries, which would take 15 seconds.
      await stranded.clock.setSystemTime(Date.now() + 20_000);
      await see(stranded.getByRole("dialog"), "The request may have been applied.");
      await leader.start();
      await see(stranded, "This tab keeps your unsaved changes");
      await t.cluster.heal();
      assert.equal(await draftOf(stranded, "password"), password);

      if (isCommitted) {
        await see(stranded, "Version 3 has your changes");
        await gone(stranded.getByText("Someone else"));
        await t.inspect(stranded, "secret-applied");
      } else {
        await control(stranded, "Review changes").click();
        await confirm(stranded, "Save");
      }
      assert.deepEqual(await get(t, "elected"), { password });
      await stranded.close();
    }
    assert.equal(await currentVersion(), 4);
  },
);
