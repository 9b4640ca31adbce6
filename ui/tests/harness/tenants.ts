// Runs a test on its own server, whose namespaces have different data under the same names.
import type { Page } from "playwright-core";
import { control, fill, submit } from "./browser";
import { ADMIN_POLICY, type Context, test } from "./runner";
import { Cluster, until } from "./servers";

export const PASSWORD = "tenant password";
export const SECRET_VIEW = "secrets/kv/app";

async function populate(cluster: Cluster, prefix: string, name: string): Promise<void> {
  await cluster.write(`${prefix}sys/mounts/kv`, { type: "kv-v2" });
  await cluster.write(`${prefix}kv/data/app`, { data: { password: `value-of-${name}` } });
  await cluster.write(`${prefix}sys/policies/acl/admin`, { policy: ADMIN_POLICY });
}

export function tenantTest(name: string, tags: { quick?: boolean }, run: (t: Context) => Promise<void>): void {
  test(`namespaces: ${name}`, tags, async (t) => {
    const cluster = await Cluster.dev(t.cluster.binary);

    try {
      for (const path of ["sys/namespaces/shop", "shop/sys/namespaces/eu", "sys/namespaces/bank"])
        await cluster.write(path);
      await populate(cluster, "", "root");
      await populate(cluster, "shop/", "shop");
      await populate(cluster, "shop/eu/", "eu");

      t.cluster = cluster;
      await run(t);
    } finally {
      await cluster.stop();
    }
  });
}

/** Creates an administrator's token in the namespace. */
export async function tenantToken(t: Context, prefix: string): Promise<{ client_token: string; accessor: string }> {
  return (await t.cluster.write(`${prefix}auth/token/create`, { policies: ["admin"], display_name: "tenant" })).auth;
}

/** Creates the administrator "ana" at an advertised mount. */
export async function addUser(t: Context, prefix: string): Promise<void> {
  await t.cluster.write(`${prefix}sys/auth/staff`, { type: "userpass", config: { listing_visibility: "unauth" } });
  await t.cluster.write(`${prefix}auth/staff/users/ana`, { password: PASSWORD, token_policies: ["admin"] });
}

export async function logIn(page: Page): Promise<void> {
  await fill(page, { Username: "ana", Password: PASSWORD });
  await submit(page, "Sign in");
}

export async function isIn(page: Page, namespace: string): Promise<void> {
  const shown = page.locator(".namespace-button strong");

  await until(`the page shows ${namespace}`, async () => (await shown.textContent()) === namespace);
}

export const openSwitcher = (page: Page): Promise<void> => page.getByTitle("Switch namespace").click();

export async function switchTo(page: Page, namespace: string): Promise<void> {
  await openSwitcher(page);
  await control(page.getByRole("dialog"), namespace).click();
  await isIn(page, namespace);
}

export async function open(t: Context, page: Page, path: string): Promise<void> {
  await page.goto(`${t.cluster.nodes[0].url}/ui/${path}`);
}
