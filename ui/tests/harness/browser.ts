// Opens pages that record CSP violations, page errors and requests to other hosts.
import assert from "node:assert/strict";
import { mkdirSync, readFileSync } from "node:fs";
import axe from "axe-core";
import type { Browser, BrowserContext, Locator, Page } from "playwright-core";
import { TIMEOUT_MILLISECONDS, until } from "./servers";

const DESKTOP = { width: 1280, height: 800 };
const PHONE = { width: 390, height: 800 };
/** Only for --dist. Otherwise, the server's own policy applies. */
const DEVELOPMENT_CSP =
  "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; form-action 'none'; require-trusted-types-for 'script'; trusted-types 'none'";

/** Text that runs a script or adds an element if a page treats it as HTML. */
export const MARKUP = `<img src=x onerror=alert(1)><b id="injected">&amp;`;

/** Returns a new browser profile. It blocks origins other than `origins`, and adds what goes wrong to `problems`. */
export async function newProfile(
  browser: Browser,
  origins: Set<string>,
  problems: string[],
  serveDist: boolean,
): Promise<BrowserContext> {
  const context = await browser.newContext({
    viewport: DESKTOP,
    permissions: ["clipboard-read", "clipboard-write"],
    reducedMotion: "reduce",
  });
  context.setDefaultTimeout(TIMEOUT_MILLISECONDS);
  context.on("weberror", (error) => problems.push(`page error: ${error.error().stack}`));
  context.on("console", (message) => {
    if (/Content.Security.Policy|Trusted ?(Type|HTML|Script)/i.test(message.text()))
      problems.push(`CSP violation: ${message.text()}`);
  });
  context.on("dialog", (dialog) => {
    if (dialog.type() === "alert") problems.push(`a script called alert: ${dialog.message()}`);
    dialog.accept().catch(() => undefined);
  });
  await context.route(
    (url) => !origins.has(url.origin),
    (route) => {
      problems.push(`request to another host: ${route.request().url()}`);
      return route.abort();
    },
  );
  if (serveDist) {
    await context.route(
      (url) => origins.has(url.origin) && url.pathname.startsWith("/ui/"),
      (route) => {
        const name =
          /^\/ui\/(app\.js|app\.css|icon\.svg)$/.exec(new URL(route.request().url()).pathname)?.[1] ?? "index.html";
        return route.fulfill({ path: `dist/${name}`, headers: { "Content-Security-Policy": DEVELOPMENT_CSP } });
      },
    );
  }
  return context;
}

/** Waits until `text` is visible within `scope`. */
export function see(scope: Page | Locator, text: string | RegExp): Promise<void> {
  return scope.getByText(text).filter({ visible: true }).first().waitFor();
}

/** Waits until nothing matches. */
export async function gone(locator: Locator): Promise<void> {
  await until(`${String(locator)} is gone`, async () => (await locator.count()) === 0);
}

/** Returns the button or link with exactly this name. */
export function control(scope: Page | Locator, name: string): Locator {
  return scope.getByRole("button", { name, exact: true }).or(scope.getByRole("link", { name, exact: true }));
}

export function field(scope: Page | Locator, label: string): Locator {
  return scope.getByLabel(label, { exact: true });
}

export const tab = (page: Page, name: string) => control(page.locator(".tabs"), name).click();
export const submit = (page: Page, name: string) => page.getByRole("button", { name, exact: true }).last().click();

export async function fill(page: Page, values: Record<string, string>): Promise<void> {
  for (const [label, value] of Object.entries(values)) await field(page, label).fill(value);
}

/** Pastes as a person does, so that the control treats line ends in its own way. */
export async function paste(page: Page, label: string, text: string): Promise<void> {
  await page.evaluate((value) => navigator.clipboard.writeText(value), text);
  await field(page, label).click();
  await page.keyboard.press("Control+A");
  await page.keyboard.press("Control+V");
}

/** Runs `action`, declines the confirmation that it must cause, and returns the question. */
export async function declining(page: Page, action: () => Promise<unknown>): Promise<string> {
  await page.evaluate(
    "window.realConfirm ??= confirm; window.asked = ''; window.confirm = (text) => !(window.asked = text); 0",
  );
  await action();
  const question = await until("the page asks", () => page.evaluate<string>("window.asked"));
  await page.evaluate("window.confirm = realConfirm; 0");
  return question;
}

export function clipboard(page: Page): Promise<string> {
  return page.evaluate(() => navigator.clipboard.readText());
}

/** Returns the first CLI command within `scope`. */
export function commandIn(scope: Page | Locator): Promise<string> {
  return scope
    .locator(".command code")
    .first()
    .textContent()
    .then((text) => text ?? "");
}

/** Returns everything that the page holds in its document, its controls, its URL and its storage. */
export function everythingIn(page: Page): Promise<string> {
  return page.evaluate(() => {
    const values = [...document.querySelectorAll<HTMLInputElement>("input, textarea")].map((each) => each.value);
    return JSON.stringify([
      document.documentElement.outerHTML,
      values,
      location.href,
      document.cookie,
      localStorage,
      sessionStorage,
    ]);
  });
}

/** Makes the page behave as in a background tab, or in the foreground again. */
export function setHidden(page: Page, hidden: boolean): Promise<void> {
  return page.evaluate((value) => {
    Object.defineProperty(document, "hidden", { value, configurable: true });
    document.dispatchEvent(new Event("visibilitychange"));
  }, hidden);
}

async function checkAccessibility(page: Page, label: string): Promise<void> {
  if (!(await page.evaluate("'axe' in window"))) await page.evaluate(axe.source);
  const { violations } = await page.evaluate<axe.AxeResults>(
    "axe.run({ resultTypes: ['violations'], preload: false })",
  );
  const serious = violations.filter(({ impact }) => impact === "serious" || impact === "critical");
  const found = serious.flatMap(({ id, nodes }) => nodes.map((node) => `${id}: ${node.html} ${node.failureSummary}`));
  assert.deepEqual(found, [], `axe found violations in ${label}`);
}

/** Checks the current view with axe, for injected markup and for overflow, in each variant. */
export async function inspect(
  page: Page,
  name: string,
  options: { allVariants: boolean; screenshots?: string },
): Promise<void> {
  await gone(page.locator(".state.loading"));
  assert.equal(await page.locator("#injected, img[src=x]").count(), 0, `markup was rendered in ${name}`);
  const variants = [
    ["light", "light", DESKTOP],
    ["dark", "dark", DESKTOP],
    ["phone", "light", PHONE],
  ] as const;
  for (const [variant, colorScheme, viewport] of variants.slice(0, options.allVariants ? 3 : 1)) {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize(viewport);
    if (options.screenshots) {
      mkdirSync(options.screenshots, { recursive: true });
      await page.screenshot({ path: `${options.screenshots}/${name}-${variant}.png` });
    }
    await checkAccessibility(page, `${name} (${variant})`);
    const overflows = await page.evaluate(() =>
      [...document.querySelectorAll("html, main, dialog")].some((each) => each.scrollWidth > each.clientWidth + 1),
    );
    assert(!overflows, `${name} (${variant}) scrolls sideways`);
  }
  await page.setViewportSize(DESKTOP);
}

/** Returns the committed script, to detect a server that embeds another build. */
export function committedScript(): string {
  return readFileSync("dist/app.js", "utf8");
}

/** Scrolls the first table for 120 frames, and returns the 95th percentile of their durations in milliseconds. */
export function scrollFrameMilliseconds(page: Page): Promise<number> {
  return page
    .locator("main .table")
    .first()
    .evaluate(async (table) => {
      const durations = [];
      for (let previous = await new Promise(requestAnimationFrame); durations.length < 120;) {
        table.scrollTop += 120;
        const now = await new Promise(requestAnimationFrame);
        durations.push(now - previous);
        previous = now;
      }
      return durations.sort((a, b) => a - b)[113] ?? NaN;
    });
}

/** Waits until `text` is on the screen, without scrolling to it. */
export async function seeInViewport(page: Page, text: string): Promise<void> {
  await until(`"${text}" is in the viewport`, async () => {
    const box = await page.getByText(text).last().boundingBox();
    return box && box.y >= 0 && box.y + box.height <= DESKTOP.height;
  });
}
