// Edits every form of the catalog, and compares the stored object with what the API stores for the same values.
import assert from "node:assert/strict";
import type { Page } from "playwright-core";
import { sameJson } from "../src/lib/merge";
import { CATALOG, type Section, shapeOf } from "../src/screens/generated/catalog";
import { toWriteShape } from "../src/screens/generated/edits";
import { label, plainText } from "../src/screens/generated/field-values";
import { type FieldSpec, type OpenApi, type Operation, operations } from "../src/screens/generated/openapi";
import { ruleFor } from "../src/screens/generated/restrictions";
import { slug } from "../src/screens/generated/tab-context";
import { field, submit } from "./harness/browser";
import { type Data, type Fixture, prepareFixtures } from "./harness/form-fixtures";
import { test } from "./harness/runner";
import { Cluster } from "./harness/servers";

/**
 * The fields whose sample is accepted, but does not change the read under the same name, so that no form edits them.
 * If a read returns a new one under another name, add it to the resource's `renamed` instead.
 */
const SKIPPED = [
  "auth/aws role/*: auth_type",
  "auth/cert certs/*: lease",
  "auth/cert certs/*: token_ttl",
  "auth/jwt config: jwks_pairs",
  "auth/jwt config: skip_jwks_validation",
  "auth/jwt role/*: token_num_uses",
  "auth/kubernetes role/*: token_num_uses",
  "auth/oidc config: jwks_pairs",
  "auth/oidc config: skip_jwks_validation",
  "auth/oidc role/*: token_num_uses",
  "database config/*: same_database",
  "database config/*: tls_server_name",
  "database config/*: tls_skip_verify",
  "database roles/*: credential_config",
  "database roles/*: credential_type",
  "database static-roles/*: credential_config",
  "database static-roles/*: credential_type",
  "kubernetes config: same_cluster",
  "pki config/auto-tidy: tidy_revocation_list",
  "sys/auth/userpass/tune: local",
  "sys/auth/userpass/tune: seal_wrap",
  "sys/mounts/totp/tune: local",
  "sys/mounts/totp/tune: seal_wrap",
  "system quotas/lease-count/*: type",
  "system quotas/rate-limit/*: type",
];

interface Form {
  /** The key of its fixture: the catalog's key and the object's path. */
  id: string;
  /** Returns the console's path for the object with this name. */
  view: (name: string) => string;
  readPath: string;
  writePath: string;
  writer: Operation;
}

/** The API prefix, the prefix in the document and the console's path of each kind in the catalog. */
function locate(kind: string): [prefix: string, documented: string, view: string] {
  if (kind === "identity" || kind === "mfa") return ["identity/", "/identity/", kind];
  if (kind === "system" || kind === "tools") return ["sys/", "/sys/", "settings"];
  if (kind === "auth/token") return ["auth/token/", "/auth/token/", "auth/token/"];
  const documented = kind === "kv" ? "{kv_v2_mount_path}" : kind.replace(/\w+$/, "{$&_mount_path}");
  return [`${kind}/`, `/${documented}/`, kind.startsWith("auth/") ? `${kind}/` : `engines/${kind}/`];
}

function formsOf(document: OpenApi, kind: string, section: Section): Form[] {
  const [prefix, documented, base] = locate(kind);
  const form = (read: string, write: string, query: (name: string) => string): Form[] => {
    const writer = operations(document, documented).find(
      ({ method, shape }) => method === "POST" && shape === shapeOf(write),
    );
    const view = (name: string) => `${base}?tab=${slug(section.title)}&${query(name)}`;
    return writer ? [{ id: `${kind} ${read}`, view, readPath: prefix + read, writePath: prefix + write, writer }] : [];
  };
  if ("settings" in section)
    return section.settings.flatMap(({ path, title, readOnly }) =>
      readOnly ? [] : form(path, path, () => `edit=${slug(title)}`),
    );
  return "list" in section && section.update !== false
    ? form(section.item, section.update ?? section.item, (name) => `item=${name}&edit=1`)
    : [];
}

function mountForms(document: OpenApi): Form[] {
  return [
    ["mounts", "engines/totp", "totp"],
    ["auth", "auth/userpass", "userpass"],
  ].flatMap(([table, view, name]) => {
    const writer = operations(document, "/sys/").find(
      ({ method, shape }) => method === "POST" && shape === `${table}/{}/tune`,
    );
    const path = `sys/${table}/${name}/tune`;
    return writer
      ? [{ id: path, view: () => `${view}/?tab=mount&edit=mount-settings`, readPath: path, writePath: path, writer }]
      : [];
  });
}

/** Returns a value of the field's type that differs from `current`. */
function sample(spec: FieldSpec, current: unknown): unknown {
  if (spec.type === "boolean") return !current;
  if (spec.enum) return spec.enum.find((choice) => choice !== current);
  if (spec.format === "duration") return "7h";
  if (spec.type === "integer") return 7;
  if (spec.type === "array")
    return spec.items?.type === "string"
      ? [spec["x-tenure-commas"] === "separate" && /cidr/.test(spec.name) ? "127.0.0.0/8" : "sample"]
      : undefined;
  if (spec.type === "object") return { sample: "value" };
  return spec["x-tenure-multiline"] ? "sample\nlines" : "sample";
}

async function enter(page: Page, spec: FieldSpec, value: unknown): Promise<void> {
  const name = label(spec.name);
  const form = page.locator("main form");
  if (typeof value === "boolean") return field(form, name).setChecked(value);
  if (spec.enum) return void (await field(form, name).selectOption(plainText(value)));
  const group = form.getByRole("group", { name, exact: true });
  if ((await group.count()) === 0) return field(form, name).fill(plainText(value));
  for (const remove = group.getByRole("button", { name: /^Remove/ }); (await remove.count()) > 0;)
    await remove.first().click();
  const texts = Array.isArray(value) ? value : Object.entries(value as Data).flat();
  for (const [index, text] of texts.entries()) await group.locator("input, textarea").nth(index).fill(plainText(text));
}

/**
 * Finds the sample values that the server accepts, and stores them through the API. Then it takes every second
 * one back, and enters those in the form. The object must end up as the API left it.
 */
async function checkForm(
  cluster: Cluster,
  page: Page,
  form: Form,
  fixture: Fixture,
  skipped: string[],
): Promise<number> {
  const { name = "one", seed = {}, samples = {} } = fixture;
  const [readPath, writePath] = [form.readPath.replace("*", name), form.writePath.replace("*", name)];
  const read = async () => {
    return Object.fromEntries(
      Object.entries(toWriteShape(await cluster.read(readPath), form.writer)).filter(
        ([key]) => !/^(last_update_time|modify_index|counting)$/.test(key),
      ),
    );
  };
  await cluster.write(readPath, seed);
  const original = await read();
  // A read may show the effect of a fixture's sample under another name.
  const shown = (data: Data, spec: FieldSpec) => (spec.name in samples ? data : data[spec.name]);
  let accepted: Data = {};
  // No sample may make the server contact an address.
  const probed = form.writer.fields.filter(
    (spec) => spec.name in samples || !(spec.name in seed || spec.writeOnly || /\.|url|endpoint|host$/.test(spec.name)),
  );
  for (const spec of probed) {
    const before = await read();
    const body = { ...accepted, [spec.name]: samples[spec.name] ?? sample(spec, before[spec.name]) };
    const stored = await cluster.write(writePath, { ...seed, ...body }).then(read, () => undefined);
    if (!stored) continue; // The server rejects the sample.
    if (sameJson(shown(stored, spec), shown(before, spec))) skipped.push(`${form.id}: ${spec.name}`);
    else accepted = body;
  }
  await cluster.write(writePath, { ...seed, ...accepted });
  const expected = await read();

  const edits: FieldSpec[] = [];
  let start = { ...seed, ...accepted };
  for (const [index, spec] of probed
    .filter((each) => each.name in accepted)
    .reverse()
    .entries()) {
    if (index % 2 === 1 && edits.length > 0) continue;
    const body = {
      ...start,
      [spec.name]: seed[spec.name] ?? original[spec.name] ?? (spec.type === "boolean" ? false : ""),
    };
    const stored = await cluster.write(writePath, body).then(read, () => expected);
    if (sameJson(shown(stored, spec), shown(expected, spec))) continue;
    start = body;
    edits.push(spec);
  }
  assert(edits.length > 0, "no sample value can be stored; add one to the fixture");

  await page.goto(`${cluster.nodes[0].url}/ui/${form.view(name)}`);
  await page.locator("main form").waitFor();
  await page.locator("main details").evaluateAll((all) => all.forEach((each) => each.setAttribute("open", "")));
  for (const spec of edits) await enter(page, spec, accepted[spec.name]);
  for (const spec of form.writer.fields)
    if (form.writer.object?.inputs?.includes(spec.name) && spec.name in seed) await enter(page, spec, seed[spec.name]);
  const lifts = await page.getByText("This change lifts").isVisible();
  await submit(page, "Save");
  if (lifts) await submit(page, "Lift and save");
  else if (form.id.includes("login-enforcement")) await page.locator("dialog button[type=submit]").click();

  const outcome = page
    .locator(".toast, [role=alert], main :invalid")
    .or(page.locator("dialog", { hasNotText: /Lift a restriction|Save the enforcement/ }))
    .first();
  await outcome.waitFor();
  assert.match(await outcome.innerText(), /^Saved/);
  assert.deepEqual(await read(), expected);
  return edits.length;
}

test("forms: every form stores what the API stores for the same values", {}, async (t) => {
  // The samples change settings of the whole server.
  const cluster = await Cluster.dev(t.cluster.binary);
  try {
    for (const kind of Object.keys(CATALOG).filter((each) => locate(each)[1].includes("{"))) {
      await cluster.write(kind.startsWith("auth/") ? `sys/${kind}` : `sys/mounts/${kind}`, {
        type: kind === "kv" ? "kv-v2" : kind.replace("auth/", ""),
      });
    }
    const document = JSON.parse(
      await cluster.send("GET", "sys/internal/specs/openapi?generic_mount_paths=true"),
    ) as OpenApi;
    const forms = [
      ...Object.entries(CATALOG).flatMap(([kind, sections]) =>
        sections.flatMap((section) => formsOf(document, kind, section)),
      ),
      ...mountForms(document),
    ];

    const withoutRule = forms
      .flatMap(({ writer }) => writer.fields)
      .filter((spec) => spec["x-tenure-restricts-access"] && !ruleFor(spec));
    assert.deepEqual(
      withoutRule.map(({ name }) => name),
      [],
      "add a rule to restrictions.ts",
    );

    const fixtures = await prepareFixtures(cluster);
    const page = await t.signIn(cluster.rootToken, "tools", cluster.nodes[0]);
    const failures = [];
    const skipped: string[] = [];
    let edited = 0;
    for (const form of forms) {
      try {
        edited += await checkForm(cluster, page, form, fixtures[form.id] ?? {}, skipped);
      } catch (error) {
        failures.push(`${form.id}: ${String(error)}`);
      }
    }
    assert.equal(failures.join("\n\n"), "");
    assert.equal(skipped.sort().join("\n"), SKIPPED.join("\n"));
    assert(edited > 2 * forms.length, `only ${edited} fields of ${forms.length} forms were edited`);
  } finally {
    await cluster.stop();
  }
});
