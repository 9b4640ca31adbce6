import assert from "node:assert/strict";
import type { Page } from "playwright-core";
import { clipboard, control, declining, fill, see, submit } from "./harness/browser";
import { type Context, test } from "./harness/runner";
import { Cluster } from "./harness/servers";

const UPDATE = /\/(UpdateRekey|update)$/;

/** Starts a rekey on a node of its own, and opens the form at `path` with the only share entered. */
async function withRekey(t: Context, path: string, run: (page: Page, cluster: Cluster) => Promise<void>) {
  const cluster = await Cluster.uninitialized(t.cluster.binary, 1);
  const [node] = cluster.nodes;
  try {
    const keys = await node.send("POST", "sys/init", { secret_shares: 1, secret_threshold: 1 });
    ({ keys: cluster.unsealKeys, root_token: cluster.rootToken } = JSON.parse(keys) as {
      keys: string[];
      root_token: string;
    });
    await cluster.heal();

    const { data } = await cluster.write<{ nonce: string }>("sys/rotate/root/init", {
      secret_shares: 1,
      secret_threshold: 1,
    });
    const page = await t.signIn(cluster.rootToken, `settings/?tab=all-operations&operation=POST+${path}`, node);
    await fill(page, { Key: cluster.unsealKeys[0] ?? "", Nonce: data.nonce });
    await run(page, cluster);
  } finally {
    await cluster.stop();
  }
}

async function assertUnseals(cluster: Cluster, key: string | undefined): Promise<void> {
  await cluster.write("sys/seal", {});
  await cluster.nodes[0].send("POST", "sys/unseal", { key });
  assert.equal((await cluster.nodes[0].status()).sealed, false);
}

test("rekey: a lost response leaves the old share valid", { quick: true }, (t) =>
  withRekey(t, "rekey/update", async (page, cluster) => {
    await page.route(UPDATE, async (route) => {
      await route.fetch();
      await route.abort();
    });
    await submit(page, "Write");
    await see(page, "The server did not respond.");

    await assertUnseals(cluster, cluster.unsealKeys[0]);
  }),
);

test("rekey: shares take effect once they are shown, and are not discarded uncopied", {}, (t) =>
  withRekey(t, "rotate/root/update", async (page, cluster) => {
    await submit(page, "Write");
    await see(page, "The new shares are in effect.");
    await t.inspect(page, "rekey");
    assert.match(await declining(page, () => control(page, "Policies").click()), /cannot be shown again/);

    await control(page, "Copy keys").click();
    await assertUnseals(cluster, await clipboard(page));
  }),
);
