// A lookup never reports bad input as an expired or revoked token.
import assert from "node:assert/strict";
import { ApiError } from "../src/api/errors";
import { findPasted, type TokenQuery } from "../src/screens/tokens/pasted";
import { control, field, fill, see } from "./harness/browser";
import { test } from "./harness/runner";

const TOKEN = `hvs.${"t".repeat(24)}`;
const REVOKED = `hvs.${"r".repeat(24)}`;
const BATCH = `hvb.${"b-_".repeat(40)}`;
const ACCESSOR = "a".repeat(24);
const SUFFIXED = `${"n".repeat(24)}.${"0f".repeat(16)}`;
const VALID = { token: [TOKEN, BATCH, "custom", '"quoted"'], accessor: [ACCESSOR, SUFFIXED] };

function outcome(text: string, denied?: TokenQuery["kind"]): Promise<string> {
  const lookUp = ({ kind, value }: TokenQuery): Promise<string> => {
    if (kind === denied) return Promise.reject(new ApiError("denied", ""));
    return VALID[kind].includes(value) ? Promise.resolve(value) : Promise.reject(new ApiError("not-found", ""));
  };

  return findPasted(text, lookUp).catch((error: Error) => error.message);
}

test("lookup: a token is found in the text around it", { quick: true }, async () => {
  const templates = [
    " % ",
    '"%",',
    "'%'",
    "“%”",
    "`%`.",
    "\u200b%",
    "Bearer %",
    "export T=%",
    '{"token":"%"}',
    '\\"%\\"',
  ];

  for (const value of [TOKEN, BATCH, ACCESSOR, SUFFIXED, "custom"])
    for (const template of templates) assert.equal(await outcome(template.replace("%", value)), value, template);

  assert.equal(await outcome('"quoted"'), '"quoted"');
  assert.equal(await outcome(TOKEN.slice(4)), TOKEN);
  assert.equal(await outcome(`${BATCH.slice(0, 80)}\n${BATCH.slice(80)}`), BATCH);
});

test("lookup: only a complete token or accessor is called revoked", { quick: true }, async () => {
  const damaged = [
    " ",
    SUFFIXED.slice(0, -1),
    `${SUFFIXED}0`,
    TOKEN.slice(0, -1),
    `${TOKEN}x`,
    TOKEN.slice(1),
    TOKEN.toUpperCase(),
    BATCH.slice(0, 60),
    ACCESSOR.slice(1),
    btoa(TOKEN),
    "hmac-sha256:00",
    `${REVOKED} ${TOKEN}`,
  ];

  for (const text of damaged) assert.doesNotMatch(await outcome(text), /expired|revoked/, text);
  for (const text of [REVOKED, `"${REVOKED}"`, REVOKED.slice(4)]) assert.match(await outcome(text), /or revoked/);

  assert.match(await outcome(ACCESSOR, "accessor"), /may not look up accessors/);
  assert.equal(await outcome(ACCESSOR, "token"), ACCESSOR);
});

test("lookup: the dialog takes a quoted token or an accessor, and an accessor field rejects a token", {}, async (t) => {
  const { auth } = await t.cluster.write("auth/token/create", { policies: ["default"], display_name: "leaked" });
  const page = await t.admin("tokens");
  const dialog = page.getByRole("dialog");

  for (const text of [`"${auth.client_token}"`, auth.accessor]) {
    await control(page, "Look up token").click();
    await field(dialog, "Token").fill(text);
    await control(dialog, "Look up").click();
    await see(dialog, "token-leaked");
    await control(dialog, "Close").click();
  }

  const access = await t.admin("policies?view=access");
  await fill(access, { Paths: "secret/data/a", Accessor: auth.client_token });
  await see(access, "not a valid accessor");
});
