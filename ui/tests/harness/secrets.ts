// The steps that the tests of the secret pages share.
import type { Page } from "playwright-core";
import { control, field, gone } from "./browser";
import type { Context } from "./runner";

const encode = (path: string) => path.split("/").map(encodeURIComponent).join("/");
export const put = (t: Context, name: string, data: object) => t.cluster.write(`secret/data/${encode(name)}`, { data });
export const get = async (t: Context, name: string) => (await t.cluster.read(`secret/data/${encode(name)}`)).data;
export const live = (page: Page) => page.locator(".watch.live").waitFor();
export const confirm = async (page: Page, action: string) => {
  await control(page.getByRole("dialog"), action).click();
  await gone(page.getByRole("dialog"));
};

export async function editValue(page: Page, key: string, edit: (text: string) => string): Promise<void> {
  await control(page, `Reveal and edit ${key}`).click();
  const value = field(page, `Value of ${key}`);
  await value.fill(edit(await value.inputValue()));
}

export async function save(page: Page): Promise<void> {
  await control(page, "Review changes").click();
  await confirm(page, "Save");
}
