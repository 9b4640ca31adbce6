import assert from "node:assert/strict";
import { control, scrollFrameMilliseconds, see } from "./harness/browser";
import { type Context, test } from "./harness/runner";

const COUNT = 10_000;
const nameOf = (index: number) => `service-${String(index).padStart(5, "0")}`;

async function fill(t: Context): Promise<void> {
  await t.cluster.write("sys/mounts/large", { type: "kv-v2" });
  await t.cluster.repeat(COUNT, (index) => t.cluster.write(`large/data/${nameOf(index)}`, { data: { password: "p" } }));
}

test("secrets: a folder of 10,000 renders only the visible rows, and stays live", {}, async (t) => {
  await fill(t);
  const page = await t.admin("secrets/large/");
  await see(page, "10,000 entries");
  assert((await page.getByRole("row").count()) < 100);
  await control(page, nameOf(0)).focus();
  await page.keyboard.press("End");
  await page.locator(":focus", { hasText: nameOf(COUNT - 1) }).waitFor();
  await page.locator(".watch.live").waitFor();
  await t.cluster.write("large/data/added", { data: {} });
  await see(page, "10,001 entries");
  await t.inspect(page, "folder-large");
  await page.getByRole("searchbox").fill("e-0777");
  await see(page, "10 of 10,001 secrets");

  let scans = 0;
  page.on("request", (request) => (scans += Number(request.url().includes("scan=true"))));
  await t.cluster.write(`large/data/${nameOf(7770)}`, { data: {} });
  await t.cluster.write("large/data/deep/e-0777", { data: {} });
  await see(page, "11 of 10,002 secrets");
  await t.cluster.send("DELETE", `large/metadata/${nameOf(7771)}`);
  await see(page, "10 of 10,001 secrets");
  assert.equal(scans, 0);
  await t.cluster.send("DELETE", "sys/mounts/large");
});

test("benchmark: a folder of 10,000 secrets", { only: "benchmark" }, async (t) => {
  await fill(t);
  const page = await t.admin("tools");
  const timings = [];
  for (let round = 0; round < 5; round += 1) {
    await page.goto(`${t.cluster.nodes[0].url}/ui/secrets/large/`, { waitUntil: "commit" });
    // performance.now() counts from the start of the navigation.
    timings.push(
      Math.round(
        Number(
          await (await page.waitForFunction(() => document.querySelector("a.name") && performance.now())).jsonValue(),
        ),
      ),
    );
    await page.locator(".watch.live").waitFor();
  }
  const frame = await scrollFrameMilliseconds(page);
  console.log(
    `     first rows after a page load: ${timings.join(", ")} ms; scrolling: 95% of frames within ${frame.toFixed(0)} ms`,
  );
  assert(Math.max(...timings) < 1000 && frame < 50);
});
