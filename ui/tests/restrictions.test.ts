// A save that lifts a restriction asks first, and other saves do not.
import assert from "node:assert/strict";
import type { Data } from "../src/screens/generated/edits";
import { liftedRestrictions } from "../src/screens/generated/restrictions";
import { control, field, fill, see, submit } from "./harness/browser";
import { test } from "./harness/runner";

function consequences(stored: Data, changed: Data, marked = true): string {
  const fields = Object.keys({ ...stored, ...changed }).map((name) => ({
    name,
    required: false,
    "x-tenure-restricts-access": marked,
  }));

  return liftedRestrictions(fields, stored, changed)
    .map(({ consequence }) => consequence)
    .join();
}

test("restrictions: only the permissive direction of a change lifts one", { quick: true }, () => {
  const cases: [name: string, strict: unknown, open: unknown, others?: Data][] = [
    ["allowed_policies", ["a"], []],
    ["allowed_policies_glob", ["team-*"], ["*"]],
    ["disallowed_policies", ["a", "b"], ["a"]],
    ["token_bound_cidrs", ["10.0.0.0/8"], []],
    ["token_bound_cidrs", ["10.0.0.0/8"], ["10.0.0.0/8", "::/0"]],
    ["token_num_uses", 3, 0],
    ["secret_id_ttl", "10m", "0h0m"],
    ["max_lease_ttl", "1h", "system"],
    ["bound_subject", "a", ""],
    ["bind_secret_id", true, false],
    ["allow_any_name", false, true],
    ["user_lockout_config.lockout_disable", false, true],
    ["allowed_common_names", ["*.a"], []],
    ["allowed_uri_sans", ["a:*"], []],
    ["allowed_uri_sans", [], ["a:*"], { allow_any_name: false }],
    ["allowed_users", "a", "a, *"],
    ["allowed_roles", [], ["*"]],
    ["allowed_kubernetes_namespaces", ["shop"], ["shop", "*"]],
    ["allowed_kubernetes_namespace_selector", "", "matchLabels: {team: a}"],
    ["token_default_audiences", ["a"], []],
    ["disable_local_ca_jwt", true, false],
    ["unrevocable", false, true],
    ["allowed_critical_options", "a", " , "],
    ["allowed_critical_options", "a", "a,force-command", { default_critical_options: { "force-command": "ls" } }],
    ["bound_claims", { a: "1", b: "2" }, { a: "1" }],
    ["bound_claims", { a: "1" }, { a: ["1", "*"] }, { bound_claims_type: "glob" }],
    ["default_critical_options", { "source-address": "10.0.0.0/8" }, { "source-address": "0.0.0.0/0" }],
    ["cn_validations", ["email"], ["Disabled"]],
    ["not_after_bound", "2030-01-01T00:00:00Z", "permit"],
    ["mfa_method_ids", ["a"], ["a", "b"]],
    ["auth_method_accessors", ["a", "b"], ["a"]],
    ["auth_method_types", ["ldap"], []],
    ["identity_group_ids", ["a"], []],
    ["identity_entity_ids", ["a", "b"], ["b"]],
    ["min_decryption_version", 10, 9],
    ["policy_arns", ["a", "b"], ["a"], { credential_type: "iam_user" }],
    ["policy_arns", ["a"], [], { credential_type: "assumed_role" }],
  ];

  for (const [name, strict, open, others] of cases) {
    assert.notEqual(consequences({ ...others, [name]: strict }, { [name]: open }), "", name);
    assert.equal(consequences({ ...others, [name]: open }, { [name]: strict }), "", name);
  }
});

test("restrictions: a token role's policy lists are evaluated together", { quick: true }, () => {
  const emptied = { allowed_policies: [] };

  assert.equal(consequences({ allowed_policies: ["a"], allowed_policies_glob: ["b*"] }, emptied), "");
  assert.match(consequences({ allowed_policies: ["a"], disallowed_policies: ["b"] }, emptied), /any policy/);
  assert.match(consequences({ disallowed_policies: [] }, { disallowed_policies: ["b"] }), /any policy/);
});

test("restrictions: unknown fields and unreadable values err toward asking", { quick: true }, () => {
  assert.match(consequences({ novel: "a" }, { novel: "b" }), /may widen access/);
  assert.match(consequences({}, { token_num_uses: 0 }), /any number/);
  assert.equal(consequences({}, { token_num_uses: 1 }), "");
  assert.equal(consequences({ issuer: "a" }, { issuer: "" }, false), "");
});

test("restrictions: a form asks, also if only the merged result lifts one", {}, async (t) => {
  const path = "auth/token/roles/lifted";
  await t.cluster.write(path, { allowed_policies: ["team"], allowed_policies_glob: ["team-*"] });
  const page = await t.admin("auth/token/?item=lifted&edit=1");

  await control(page, "Remove Allowed policies 1").click();
  await t.cluster.write(path, { allowed_policies_glob: [] });
  await submit(page, "Save");
  await see(page.getByRole("dialog"), /Allowed policies: .* inherit all of the caller's policies/);
  await t.inspect(page, "form-lifts");
  assert.deepEqual((await t.cluster.read(path)).allowed_policies, ["team"]);

  await submit(page, "Lift and save");
  await see(page, "Saved the role");
  assert.deepEqual((await t.cluster.read(path)).allowed_policies, []);
});

test("restrictions: operations without a stored object name the consequence", {}, async (t) => {
  await t.cluster.write("sys/mounts/lifted", { type: "transit" });
  await t.cluster.write("sys/auth/lifted", { type: "approle" });

  const key = await t.admin("engines/lifted/?tab=all-operations&operation=POST keys/{name}/config");
  await fill(key, { Name: "one" });
  await field(key, "Exportable").check();
  await submit(key, "Write");
  await see(key.getByRole("dialog"), "can leave the server");

  const role = await t.admin("auth/lifted/?tab=all-operations&operation=DELETE role/{role_name}/token-bound-cidrs");
  await fill(role, { Name: "one" });
  await submit(role, "Delete");
  await see(role.getByRole("dialog"), "from any address");
});

test("restrictions: the metadata and policy editors ask", {}, async (t) => {
  await t.cluster.write("secret/data/lifted", { data: { a: "b" } });
  await t.cluster.write("secret/metadata/lifted", { cas_required: true });
  await t.cluster.write("sys/policies/acl/lifted", {
    policy: 'path "a/{{identity.entity.name}}" { capabilities = ["read"] }',
  });

  const secret = await t.admin("secrets/secret/lifted");
  await control(secret, "Metadata").click();
  await control(secret, "Edit metadata").click();
  await field(secret, "Require check-and-set").uncheck();
  await see(secret, "can overwrite other changes");
  await submit(secret, "Lift and save");
  await see(secret, "Saved the metadata");

  const policy = await t.admin("policies/lifted");
  await field(policy, "Let identity values contain slashes").check();
  await submit(policy, "Save");
  await see(policy.getByRole("dialog"), "deeper paths");
});
