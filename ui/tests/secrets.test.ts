import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import type { Route } from "playwright-core";
import {
  clipboard,
  commandIn,
  control,
  everythingIn,
  field,
  gone,
  MARKUP,
  paste,
  see,
  setHidden,
} from "./harness/browser";
import { test } from "./harness/runner";
import { confirm, editValue, get, live, put, save } from "./harness/secrets";
import { until } from "./harness/servers";

test("secrets: a team member starts from the team's folder, and is offered no changes", { quick: true }, async (t) => {
  await put(t, "team/deploy/eu/signing-key", { key: "k" });
  const page = await t.member("");
  await control(page, "secret/team/").waitFor();
  await gone(control(page, "secret/"));
  await t.inspect(page, "secrets-member");
  // The member has no `scan`, so the search walks the folders.
  await page.getByRole("searchbox").fill("EU sign");
  await control(page, "secret/team/deploy/eu/signing-key").waitFor();
  await page.waitForURL(/search=EU/);
  await page.getByRole("searchbox").fill(t.tokens.member);
  await see(page, "No secret has a matching name");
  assert(!page.url().includes(t.tokens.member));
  await page.getByRole("searchbox").fill("");
  await control(page, "secret/team/").click();
  await live(page);
  await gone(control(page, "New secret"));
  await control(page, "database").click();
  await control(page, "Copy password").click();
  await until("the value is copied", async () => (await clipboard(page)) === "team-password");
  assert.doesNotMatch(await everythingIn(page), /team-password/);
  await gone(control(page, "Edit").or(control(page, "Delete")));
  await control(page, "History").click();
  await control(page, "Version 1").waitFor();
  await gone(page.getByRole("table").getByRole("button"));
  // The mount's root cannot be listed, but still leads to the team's folder.
  await control(page, "secret").click();
  await control(page, "team/").waitFor();
  await field(page, "Name").fill("finance/ledger");
  await t.inspect(page, "folder-denied");
  await control(page, "Open").click();
  await see(page, "Your token cannot read this secret");
});

test("secrets: wildcard and exact rules become starting points", {}, async (t) => {
  await put(t, "envs/prod/api/key", { a: "b" });
  const policy = `
    path "secret/data/finance/ledger" { capabilities = ["read"] }
    path "secret/data/envs/+/api/*" { capabilities = ["read", "create"] }
    path "secret/metadata/envs/*" { capabilities = ["list"] }
    path "secret/data/hidden/*" { capabilities = ["deny"] }`;
  const page = await t.signIn(await t.cluster.tokenWith("patterns", policy), "secrets");
  await control(page, "secret/envs/").waitFor();
  assert.deepEqual(await page.locator("a.name").allTextContents(), [
    "secret/envs/",
    "secret/finance/ledger",
    "cubbyhole/",
  ]);
  await control(page, "secret/envs/").click();
  await control(page, "prod/").click();
  await live(page);
  await gone(control(page, "New secret"));
  await control(page, "api/").click();
  await control(page, "New secret").waitFor();
});

test("secrets: long numbers, line ends and other JSON survive an edit", { quick: true }, async (t) => {
  const json = (note: string, pem: string, limit: string) =>
    String.raw`{"id":12345678901234567890123,"2":1.10,"note":"${note}","pem":"${pem}\r\ntwo\r\n","mixed":"a\r\nb\n\u00e9","port":"5432","__proto__":null,"limits":{"max":9007199254740993,"min":${limit},"on":[true]}}`;
  await t.cluster.write("secret/data/exact", `{"data":${json("old-note", "one", "1")}}`);
  const page = await t.admin("secrets/secret/exact?tab=edit");
  await control(page, "Add field").waitFor();
  assert.doesNotMatch(await everythingIn(page), /old-note|12345678901/);
  await editValue(page, "note", () => "new-note");
  await editValue(page, "pem", (text) => text.replace("one", "uno"));
  await editValue(page, "limits", (text) => text.replace('"min": 1', '"min": 2e0,'));
  await see(page, "not valid JSON");
  assert(await control(page, "Review changes").isDisabled());
  await field(page, "Value of limits").fill((await field(page, "Value of limits").inputValue()).replace(",,", ","));
  await t.inspect(page, "secret-editor");
  await control(page, "Review changes").click();
  assert.equal(await commandIn(page.getByRole("dialog")), "tenure kv put -cas=1 secret/exact @secret.json");
  await control(page, "Reveal values").click();
  await t.inspect(page, "secret-review");
  await confirm(page, "Save");
  assert((await t.cluster.send("GET", "secret/data/exact")).includes(json("new-note", "uno", "2e0")));
  await control(page, "Reveal all").click();
  await see(page, "12345678901234567890123");
  await t.inspect(page, "secret");
});

test("secrets: another person's change appears live, and an edit is merged with it", { quick: true }, async (t) => {
  await put(t, "shared/app", { host: "one", password: "one" });
  const page = await t.admin("secrets/secret/shared/");
  await live(page);
  await put(t, "shared/added", { a: "b" });
  await control(page, "added").waitFor();
  await t.cluster.send("DELETE", "secret/metadata/shared/added");
  await gone(control(page, "added"));
  await control(page, "app").click();
  await control(page, "Reveal host").waitFor();
  await put(t, "shared/app", { host: "two", password: "one" });
  await see(page, "Version 2");
  await control(page, "Edit").click();
  await editValue(page, "password", () => "mine");
  await put(t, "shared/app", { host: "three", password: "one" });
  await see(page, "Someone else saved version 3");
  assert(await control(page, "Review changes").isDisabled());
  await t.inspect(page, "secret-conflict");
  await control(page, "Merge my changes").click();
  await save(page);
  assert.deepEqual(await get(t, "shared/app"), { host: "three", password: "mine" });
});

for (const [mount, type] of [
  ["cas-v2", "kv-v2"],
  ["cas-v1", "kv"],
]) {
  test(`secrets: a save that has not seen a change does not overwrite it (${type})`, {}, async (t) => {
    await t.cluster.write(`sys/mounts/${mount}`, { type });
    const path = type === "kv" ? `${mount}/app` : `${mount}/data/app`;
    const write = (data: object) => t.cluster.write(path, type === "kv" ? data : { data });
    await write({ password: "first" });
    const page = await t.admin("secrets");
    await page.route("**/tenure.v1.KvService/Watch", (route) => route.abort());
    for (const name of [`${mount}/`, "app", "Edit"]) await control(page, name).click();
    await editValue(page, "password", () => "mine");
    await write({ password: "theirs" });
    await save(page);
    await see(page, "You both changed password");
    assert.match(await t.cluster.send("GET", path), /theirs/);
    await control(page, "Merge my changes").click();
    await save(page);
    assert.match(await t.cluster.send("GET", path), /mine/);
  });
}

test("secrets: history shows diffs, and rolls back, deletes, undeletes and destroys", {}, async (t) => {
  await put(t, "history", { password: "first", region: "eu" });
  await put(t, "history", { password: "second", region: "eu", pool: 10 });
  const page = await t.admin("secrets/secret/history?tab=history");
  await see(page, "Added");
  assert.doesNotMatch(await everythingIn(page), /first|second/);
  await control(page, "Reveal values").click();
  await see(page, "second");
  await t.inspect(page, "secret-history");
  await control(page, "Roll back to version 1").click();
  await see(page.getByRole("dialog"), "Removed");
  await confirm(page, "Roll back");
  assert.deepEqual(await get(t, "history"), { password: "first", region: "eu" });
  await control(page, "Fields").click();
  await control(page, "Delete").click();
  await confirm(page, "Delete");
  await see(page, "Version 3 is deleted");
  await assert.rejects(get(t, "history"), /404/);
  await control(page, "Undelete").click();
  await confirm(page, "Undelete");
  await control(page, "Reveal password").waitFor();
  await control(page, "History").click();
  await control(page, "Destroy version 2").click();
  await confirm(page, "Destroy");
  await see(page.getByRole("table", { name: "Versions" }), "Destroyed");
  await control(page, "Metadata").click();
  await control(page, "Delete with all versions").click();
  await field(page, "Type delete to confirm").fill("delete");
  await confirm(page, "Delete permanently");
  await assert.rejects(t.cluster.read("secret/metadata/history"), /404/);
});

test("secrets: a rename keeps the history, and never overwrites", {}, async (t) => {
  await put(t, "team/rename/old", { password: "first" });
  await put(t, "team/rename/old", { password: "second" });
  await put(t, "team/rename/taken", { password: "other" });

  const member = await t.member("secrets/secret/team/rename/old");
  await control(member, "Reveal password").waitFor();
  assert.equal(await control(member, "Rename").count(), 0);

  const page = await t.admin("secrets/secret/team/rename/old");
  const dialog = page.getByRole("dialog");
  await control(page, "Rename").click();
  await see(dialog, "Policies and clients do not follow the name");

  await field(page, "New name").fill("team/rename/taken");
  await control(dialog, "Rename").click();
  await see(dialog, "already exists");
  await t.inspect(page, "secret-rename");
  assert.deepEqual(await get(t, "team/rename/taken"), { password: "other" });

  await field(page, "New name").fill("team/rename/50% #new");
  await confirm(page, "Rename");
  await page.getByRole("heading", { name: "50% #new" }).waitFor();
  await see(page, "Version 2");
  await assert.rejects(t.cluster.read("secret/metadata/team/rename/old"), /404/);
  await see(member, "There is no secret at this path");
});

test("secrets: markup and special characters stay text in names, values, metadata and errors", {}, async (t) => {
  const folder = `odd/50% #1? "a" 'b' %2F+&=$(id)`;
  const name = `${folder}/${MARKUP}`;
  const page = await t.admin("secrets/secret/?new=1");
  const create = async () => {
    await field(page, "Name").fill(name);
    await field(page, "Key 1").fill(MARKUP);
    await field(page, `Value of ${MARKUP}`).fill(`value ${MARKUP}`);
    await control(page, "Create secret").click();
  };
  await create();
  await page.getByRole("heading", { name: MARKUP }).waitFor();
  assert.deepEqual(await get(t, name), { [MARKUP]: `value ${MARKUP}` });
  await page.reload();
  await control(page, "Reveal all").click();
  await see(page, `value ${MARKUP}`);
  await t.inspect(page, "secret-markup");
  await control(page, "CLI").click();
  assert(t.cluster.shell(await commandIn(page)).includes(`value ${MARKUP}`));
  await control(page, "Close").click();

  await control(page, "Metadata").click();
  await control(page, "Edit metadata").click();
  await field(page, "Custom metadata key 1").fill(MARKUP);
  await field(page, "Custom metadata value 1").fill(`owner ${MARKUP}`);
  await confirm(page, "Save");
  await see(page, `owner ${MARKUP}`);
  await t.inspect(page, "secret-metadata");
  await control(page, folder.slice(4)).click();
  await control(page, MARKUP).waitFor();
  await control(page, "secret").click();
  await control(page, "New secret").click();
  await create();
  await see(page.getByRole("alert"), `secret/${name} already exists`);
  await t.inspect(page, "secret-new");
});

test("secrets: pasted JSON creates a cubbyhole secret", {}, async (t) => {
  const page = await t.member("secrets/cubbyhole/");
  await see(page, "This folder has no secrets");
  await t.inspect(page, "folder-empty");
  await control(page, "New secret").click();
  await field(page, "Name").fill("note");
  await control(page, "Import .env or JSON").click();
  await field(page, ".env or JSON").fill('{ "n": 18446744073709551616, "s": "x" }');
  await confirm(page, "Import 2 fields");
  await control(page, "Create secret").click();
  await control(page, "Reveal n").waitFor();
  assert.match(
    await t.cluster.send("GET", "cubbyhole/note", undefined, t.tokens.member),
    /{"n":18446744073709551616,"s":"x"}/,
  );
});

test("secrets: a token that can only write replaces a secret after a warning", {}, async (t) => {
  await put(t, "drop/box", { old: "1" });
  const page = await t.signIn(
    await t.cluster.tokenWith("writer", 'path "secret/data/drop/*" { capabilities = ["create", "update"] }'),
    "secrets/secret/drop/box",
  );
  await control(page, "Replace").click();
  await see(page, "Saving replaces all of its fields");
  await field(page, "Key 1").fill("new");
  await save(page);
  assert.deepEqual(await get(t, "drop/box"), { new: "" });
});

test("secrets: a save whose response is lost is applied once, and cannot be canceled meanwhile", {}, async (t) => {
  await put(t, "lost", { password: "before" });
  const page = await t.admin("secrets/secret/lost?tab=edit");
  await editValue(page, "password", () => "after");
  await control(page, "Review changes").click();
  const intercepted = new Promise<Route>((resolve) => void page.route("**/v1/secret/data/lost", resolve, { times: 1 }));
  await control(page, "Save").click();
  const route = await intercepted;
  await page.keyboard.press("Escape");
  await page.keyboard.press("Escape");
  await page.getByRole("dialog").waitFor();
  await route.fetch();
  await route.abort();
  await see(page, "Saved version 2");
  assert.equal((await t.cluster.read("secret/metadata/lost")).current_version, 2);
});

test("secrets: two folders are compared", {}, async (t) => {
  await put(t, "staging/db/main", { host: "staging-db", port: 5432, debug: "1" });
  await put(t, "production/db/main", { host: "production-db", port: 5432 });
  await put(t, "staging/flags", { beta: true });
  for (const folder of ["staging", "production"]) await put(t, `${folder}/smtp`, { host: "mail" });
  const page = await t.admin("secrets/secret/staging/");
  await control(page.getByRole("main"), "Compare").click();
  await field(page, "Right folder").fill("secret/production");
  await page.keyboard.press("Enter");
  await see(page, "3 secrets · 1 different · 1 only left · 1 identical");
  await see(page, "host, debug (only left)");
  await t.inspect(page, "compare");
  await field(page, "Hide identical").check();
  await gone(control(page, "smtp"));
  await control(page, "db/main").click();
  await control(page, "Reveal values").waitFor();
  assert.doesNotMatch(await everythingIn(page), /production-db/);
  await control(page, "Reveal values").click();
  await see(page, "production-db");
});

test("secrets: a hidden tab closes its stream, and catches up", {}, async (t) => {
  await put(t, "background/first", { a: "b" });
  const page = await t.admin("secrets/secret/background/");
  await live(page);
  const closed = page.waitForEvent("requestfailed", (request) => request.url().endsWith("/Watch"));
  await setHidden(page, true);
  await closed;
  await put(t, "background/second", { a: "b" });
  await setHidden(page, false);
  await control(page, "second").waitFor();
});

test("secrets: an edit and its watch survive the loss of the leader", { cluster: true }, async (t) => {
  await put(t, "failover", { password: "before" });
  const leader = await t.cluster.leader();
  const page = await t.admin("secrets/secret/failover?tab=edit", await t.cluster.standby());
  const onLeader = await t.admin("secrets/secret/failover", leader);
  await Promise.all([live(page), live(onLeader)]);
  await editValue(page, "password", () => "after");
  await leader.kill();
  await save(page);
  await see(page, "Version 2");
  await see(onLeader, "This node is not responding");
  await put(t, "failover", { password: "later" });
  await see(page, "Version 3");
  await t.cluster.heal();
  await see(onLeader, "Version 3");
});

test("secrets: a token with patch changes fields, with or without read", {}, async (t) => {
  await put(t, "patched/db", { host: "db", password: "one", old: "1" });
  const patcher = (name: string, capabilities: string) =>
    t.cluster.tokenWith(name, `path "secret/data/patched/*" { capabilities = [${capabilities}] }`);
  const page = await t.signIn(await patcher("rotator", '"read", "patch"'), "secrets/secret/patched/db");
  await control(page, "Edit").click();
  await editValue(page, "password", () => "two");
  await control(page, "Remove old").click();
  await save(page);
  assert.deepEqual(await get(t, "patched/db"), { host: "db", password: "two" });
  const blind = await t.signIn(await patcher("blind-rotator", '"update", "patch"'), "secrets/secret/patched/db");
  await control(blind, "Change fields").click();
  await field(blind, "Key 1").fill("password");
  await field(blind, "Value of password").fill("three");
  await save(blind);
  assert.deepEqual(await get(t, "patched/db"), { host: "db", password: "three" });
});

test("secrets: a .env import and export name the keys that other readers treat differently", {}, async (t) => {
  const page = await t.admin("secrets/secret/?new=1");
  await field(page, "Name").fill("dialects");
  await paste(page, "Key 1", "P=one\nURL=pg://u:${P}@h\n");
  await see(page, "without expansion: URL");

  await confirm(page, "Import 2 fields");
  await control(page, "Create secret").click();
  await control(page, "Export").click();
  await see(page, "even inside quotes: URL");
});

test("secrets: a .env export that would lose a value is refused", {}, async (t) => {
  const page = await t.admin("secrets/secret/?new=1");
  await field(page, "Name").fill("unexportable");
  await paste(page, "Key 1", "HOST=db\ndb-password=hunter2\n");
  await confirm(page, "Import 2 fields");
  await control(page, "Create secret").click();

  await control(page, "Export").click();
  await see(page, 'not valid variable names: "db-password"');
  assert.ok(await control(page, "Download").isDisabled());
});

test("secrets: a pasted .env file is previewed, and an export has the same values", {}, async (t) => {
  const page = await t.admin("secrets/secret/?new=1");
  await field(page, "Name").fill("imported");
  await paste(page, "Key 1", 'HOST=old\r\nHOST=db\r\nexport PASSWORD="it\'s hunter2 "\r\n');
  await see(page, "The value of PASSWORD ends with a space");
  await see(page, "the last value applies: HOST");
  await t.inspect(page, "secret-import");
  await confirm(page, "Import 2 fields");
  assert.doesNotMatch(await everythingIn(page), /hunter2/);
  await control(page, "Import .env or JSON").click();
  await field(page, "Or open a file").setInputFiles({
    name: "more.json",
    mimeType: "application/json",
    buffer: Buffer.from('\uFEFF{"PORT": 5432}', "utf16le"),
  });
  await confirm(page, "Import 1 field");
  await control(page, "Create secret").click();
  await control(page, "Export").click();
  assert.deepEqual(await get(t, "imported"), { HOST: "db", PASSWORD: "it's hunter2 ", PORT: 5432 });
  await see(page, "lose their JSON type: PORT");
  assert.doesNotMatch(await everythingIn(page), /hunter2/);
  await t.inspect(page, "secret-export");
  const downloaded = async () =>
    readFileSync(
      await (await Promise.all([page.waitForEvent("download"), control(page, "Download").click()]))[0].path(),
      "utf8",
    );
  assert.equal(await downloaded(), 'HOST=db\nPASSWORD="it\'s hunter2 "\nPORT=5432\n');
  await control(page.getByRole("group", { name: "Format" }), "JSON").click();
  assert.deepEqual(JSON.parse(await downloaded()), await get(t, "imported"));
});

test("secrets: Enter saves nothing, stray white space is pointed out, and pasted line ends are kept", {}, async (t) => {
  const page = await t.admin("secrets/secret/?new=1");
  await field(page, "Name").click();
  await page.keyboard.type("typed\nuser \nann\n", { delay: 10 });
  await see(page, "The key ends with a space");
  await see(page, "The value ends with a line break");
  await control(page, "Add field").click();
  await field(page, "Key 2").fill("file");
  await paste(page, "Value of file", "a\r\nb\r\n");
  await see(page, "saved as CRLF");
  await t.inspect(page, "secret-whitespace");
  await control(page, "Trim it").first().click();
  await control(page, "Create secret").click();
  await control(page, "Reveal user").click();
  await see(page, "The value ends with a line break");
  assert.deepEqual(await get(t, "typed"), { user: "ann\n", file: "a\r\nb\r\n" });
});

test("secrets: a metadata edit is merged with another person's, also with only patch", {}, async (t) => {
  await put(t, "labeled", { a: "b" });
  await t.cluster.write("secret/metadata/labeled", { custom_metadata: { owner: "ann", team: "a" } });
  const page = await t.signIn(
    await t.cluster.tokenWith("labeler", 'path "secret/metadata/labeled" { capabilities = ["read", "patch"] }'),
    "secrets/secret/labeled?tab=metadata",
  );
  await control(page, "Edit metadata").click();
  await control(page, "Remove Custom metadata 1").click();
  await field(page, "Versions to keep").fill("3");
  await t.cluster.write("secret/metadata/labeled", { max_versions: 4, custom_metadata: { owner: "ann", team: "b" } });
  await control(page, "Save").click();
  await see(page, "Someone else changed the same setting");
  await t.inspect(page, "secret-metadata-conflict");
  await confirm(page, "Save");
  const stored = await t.cluster.read("secret/metadata/labeled");
  assert.deepEqual([stored.max_versions, stored.custom_metadata], [3, { team: "b" }]);
});

test("secrets: a stored field cannot lose its key", {}, async (t) => {
  await put(t, "keyed", { a: "1" });
  const page = await t.admin("secrets/secret/keyed?tab=edit");
  await field(page, "Key 1").fill("");
  await see(page, "Enter a key.");
  assert(await control(page, "Review changes").isDisabled());
});

test("secrets: a rollback names the versions that it removes", {}, async (t) => {
  await t.cluster.write("sys/mounts/limited", { type: "kv-v2" });
  for (let version = 1; version <= 10; version++) await t.cluster.write("limited/data/app", { data: { version } });
  const versions = async () =>
    Object.keys((await t.cluster.read<{ versions: object }>("limited/metadata/app")).versions);
  const page = await t.admin("secrets/limited/app?tab=history");
  await control(page, "Roll back to version 9").click();
  await see(page, "permanently removes version 1, because the secret keeps 10 versions");
  await t.inspect(page, "secret-rollback");
  await confirm(page, "Roll back");
  assert.equal((await versions())[0], "2");

  await t.cluster.write("limited/config", { max_versions: 3 });
  await t.cluster.write("limited/metadata/app", { max_versions: 2 });
  const policy = 'path "limited/+/app" { capabilities = ["read", "update"] }';
  const writer = await t.signIn(await t.cluster.tokenWith("roller", policy), "secrets/limited/app?tab=history");
  await control(writer, "Roll back to version 10").click();
  await see(writer, "may permanently remove versions 2 to 10");

  await control(page, "Roll back to version 10").click();
  await see(page, "permanently removes versions 2 to 9");
  await confirm(page, "Roll back");
  assert.deepEqual(await versions(), ["10", "11", "12"]);
});

test("secrets: a token that can only delete has its buttons, and is promised no undelete", {}, async (t) => {
  await put(t, "doomed", { a: "b" });
  const policy = `
    path "secret/data/doomed" { capabilities = ["delete"] }
    path "secret/metadata/doomed" { capabilities = ["delete"] }`;
  const page = await t.signIn(await t.cluster.tokenWith("deleter", policy), "secrets/secret/doomed");
  await control(page, "Delete").click();
  await see(page.getByRole("dialog"), "Your token cannot undelete it.");
  await t.inspect(page, "secret-blind-delete");
  await confirm(page, "Delete");
  await assert.rejects(get(t, "doomed"), /404/);

  await control(page, "Delete with all versions").click();
  await field(page, "Type delete to confirm").fill("delete");
  await confirm(page, "Delete permanently");
  await assert.rejects(t.cluster.read("secret/metadata/doomed"), /404/);
});

test("secrets: a search follows changes, marks deleted secrets and finds a full path", {}, async (t) => {
  await put(t, "sought/eu/key-one", { a: "b" });
  const page = await t.admin("secrets/secret/sought/");
  const deletedRow = page.getByRole("row").filter({ hasText: "key-one" }).getByText("Deleted");
  await live(page);
  await page.getByRole("searchbox").fill("key");
  await control(page, "eu/key-one").waitFor();
  await put(t, "sought/eu/key-two", { a: "b" });
  await control(page, "eu/key-two").waitFor();
  await t.cluster.send("DELETE", "secret/data/sought/eu/key-one");
  await deletedRow.waitFor();
  await t.inspect(page, "secret-search");

  await page.getByRole("searchbox").fill("secret/sought/eu/key-two");
  await see(page, "1 of 2 secrets");
  await control(page, "Secrets").first().click();
  await field(page, "Search all secret names").fill("secret/data/sought/eu/key-one");
  await deletedRow.waitFor();
});

test("secrets: two deleted secrets are not identical, and a comparison goes with its input", {}, async (t) => {
  for (const side of ["left", "right"]) {
    await put(t, `erased-${side}/app`, { side });
    await t.cluster.send("DELETE", `secret/data/erased-${side}/app`);
  }
  const page = await t.admin("compare?left=secret/erased-left/&right=secret/erased-right/");
  await see(page, "1 secret · 1 both deleted");
  await control(page, "app").click();
  await see(page.getByRole("dialog"), "deleted or missing in both folders");
  await control(page, "Close").click();
  await field(page, "Right folder").fill("secret/other/");
  await gone(control(page, "app"));
});
