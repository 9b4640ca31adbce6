// Opens an authorization URL, logs in as the user in LOGIN_USER, and prints the final page.
// Usage: node browser.mjs URL
const start = process.argv[2];
const user = process.env.LOGIN_USER;
const isAtProvider = (url) => new URL(url).origin === new URL(start).origin;

// Follows redirects and submits forms, as a browser would.
async function withScript() {
  const cookies = new Map();
  let [url, form] = [start, undefined];
  for (;;) {
    const headers = { cookie: [...cookies.values()].join("; ") };
    const response = await fetch(url, { method: form ? "POST" : "GET", body: form, headers, redirect: "manual" });
    for (const cookie of response.headers.getSetCookie()) {
      cookies.set(cookie.split("=")[0], cookie.split(";")[0]);
    }
    const [page, location] = [await response.text(), response.headers.get("location")];
    if (location) {
      [url, form] = [new URL(location, url), undefined];
    } else if (isAtProvider(url) && page.includes("<form")) {
      const hidden = [...page.matchAll(/name="(\w+)" value="([^"]*)"/g)].map((match) => match.slice(1));
      form = new URLSearchParams(hidden.length ? hidden : { user });
      url = page.match(/action="([^"]*)"/)?.[1] ?? url;
    } else {
      return page;
    }
  }
}

async function withChromium() {
  const { chromium } = await import("playwright-core");
  const browser = await chromium.launch({ executablePath: "/usr/bin/chromium" });
  try {
    // Chromium does not have the test's CA certificate.
    const page = await browser.newPage({ ignoreHTTPSErrors: true });
    page.setDefaultTimeout(120_000);
    await page.goto(start);
    await page.fill("input[name=user]", user);
    await page.click("button");
    await page.waitForURL((url) => !isAtProvider(url));
    return await page.content();
  } finally {
    await browser.close();
  }
}

console.log(await (process.env.TENURE_TEST_BROWSER ? withChromium() : withScript()));
