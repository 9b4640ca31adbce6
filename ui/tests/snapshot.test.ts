import { control, field, gone, see } from "./harness/browser";
import { test } from "./harness/runner";

test("snapshot: the console shows that it is one, and uses its time", { quick: true, cluster: true }, async (t) => {
  await t.cluster.write("secret/metadata/expiring", { delete_version_after: "1h" });
  await t.cluster.write("secret/data/expiring", { data: { password: "old" } });
  const snapshot = await t.cluster.openSnapshot();

  try {
    const status = await (await fetch(`${snapshot.url}/v1/sys/seal-status`)).text();
    const time = (JSON.parse(status) as { snapshot_time: string }).snapshot_time;
    const notice = `read-only snapshot from ${time.slice(0, 10)} ${time.slice(11, 19)} UTC`;

    // By the machine's clock, the version's deletion time has passed.
    const headers = { Date: new Date(Date.now() + 86_400_000).toUTCString() };
    const page = await t.visit("secrets/secret/expiring", snapshot);
    await page.route("**/v1/sys/seal-status", (route) => route.fulfill({ headers, body: status }));
    await page.reload();

    await field(page, "Token").fill(snapshot.token);
    await see(page, notice);
    await gone(control(page, "Userpass"));

    await control(page, "Sign in").click();
    await control(page, "Reveal password").waitFor();
    await see(page, notice);
    await t.inspect(page, "snapshot");

    await control(page, "History").click();
    await see(page, /^Current$/);

    await control(page, "Cluster").click();
    await see(page, "A snapshot has no running cluster");
  } finally {
    await snapshot.close();
  }

  const live = await t.visit("secrets");
  await control(live, "Sign in").waitFor();
  await gone(live.getByText("read-only snapshot"));
});
