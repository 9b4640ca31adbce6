// Reads the results and settings that generated forms show.
import type { Locator, Page } from "playwright-core";
import { clipboard, control } from "./browser";

/** Returns the value that is shown under a label. */
export const fact = (page: Page, name: string): Locator =>
  page.locator(".facts > div", { has: page.locator("dt").getByText(name, { exact: true }) }).locator("dd");

/** Copies a member of a result, and returns it. */
export async function copy(page: Page, name: string): Promise<string> {
  await control(page, `Copy ${name}`).click();
  await control(page, "Copied").first().waitFor();

  return clipboard(page);
}
