import { see } from "./harness/browser";
import { test } from "./harness/runner";

test("shell: an unknown address has its own page", {}, async (t) => {
  const page = await t.member("no-such-page");
  await see(page, "Page not found");
  await t.inspect(page, "not-found");
});
