import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { timestampNow } from "@bufbuild/protobuf/wkt";
import type { Page } from "playwright-core";
import { GetClusterStatusResponseSchema, MemberRole } from "../src/gen/tenure/v1/cluster_pb";
import { GetSealStatusResponseSchema } from "../src/gen/tenure/v1/seal_pb";
import { parseMetrics, total } from "../src/screens/cluster/metrics";
import { GENERAL_RUNBOOK, RUNBOOKS } from "../src/screens/cluster/runbooks";
import { control, declining, field, gone, MARKUP, see } from "./harness/browser";
import { replaceResponse } from "./harness/responses";
import { test } from "./harness/runner";
import { Cluster, until } from "./harness/servers";

const member = (page: Page, name: string) =>
  page.getByRole("table", { name: "Members" }).getByRole("row").filter({ hasText: name });

const stateCheck = (page: Page) => page.locator(".card").filter({ hasText: "Last state check" });

async function confirm(page: Page, action: string, typed?: string): Promise<void> {
  await control(page, action).click();
  if (typed) await field(page, `Type ${typed} to confirm`).fill(typed);
  await control(page.getByRole("dialog"), action).click();
}

test("cluster: every documented problem has a runbook that names an existing section", { quick: true }, () => {
  const read = (name = "") => readFileSync(`../docs/${name}`, "utf8");
  const table =
    read("reference/monitoring.md")
      .split(/^## /m)
      .find((section) => section.startsWith("Problems")) ?? "";
  assert.deepEqual(
    Object.keys(RUNBOOKS).sort(),
    Array.from(table.matchAll(/^\| `(\w+)` \|/gm), ([, kind]) => kind).sort(),
  );
  for (const { page } of [GENERAL_RUNBOOK, ...Object.values(RUNBOOKS)]) {
    const [file, anchor = ""] = page.split("#");
    const anchors = Array.from(read(file).matchAll(/^#+ (.*)/gm), ([, title = ""]) =>
      title
        .toLowerCase()
        .replace(/[^\w -]/g, "")
        .replaceAll(" ", "-"),
    );
    assert(anchors.includes(anchor), page);
  }
});

test("cluster: metrics are added up by label", {}, () => {
  const metrics = parseMetrics(
    '# TYPE a counter\na_total{name="x} \\"y",code="OK"} 2\na_total{name="z",code="OK"} 1.5\nb 0\n# EOF\n',
  );
  const totals = [
    total(metrics, "a_total"),
    total(metrics, "a_total", { name: 'x} "y' }),
    total(metrics, "b"),
    total(metrics, "c"),
  ];
  assert.deepEqual(totals, [3.5, 2, 0, undefined]);
});

test("cluster: an administrator sees the members and charts, and creates a join token", {}, async (t) => {
  const page = await t.admin("cluster");
  await see(member(page, (await t.cluster.leader()).name), "Active");
  await see(page.locator(".chart").filter({ hasText: "Requests/s" }).locator(".chart-value"), /\d/);
  await see(page, "No snapshots are scheduled");
  await t.inspect(page, "cluster");

  await confirm(page, "Create join token");
  await control(page, "Reveal join token").waitFor();
  assert.match(await declining(page, () => page.keyboard.press("Escape")), /again/);
});

test("cluster: a member sees the public status, and no operations", {}, async (t) => {
  const page = await t.member("cluster");
  await see(page, "Showing the members requires");
  await see(page, "shamir");
  await gone(page.getByRole("main").getByRole("button").filter({ hasNotText: "CLI" }));
  await t.inspect(page, "cluster-member");
});

test("cluster: a problem of an unknown kind is shown as text", {}, async (t) => {
  const page = await t.member("leases");
  // A healthy server reports no such problem, so its response is replaced.
  const status = { type: MARKUP, version: MARKUP, problems: [{ kind: "constructor", text: MARKUP }] };
  await replaceResponse(page, "GetSealStatus", GetSealStatusResponseSchema, { status });
  await control(page, "Cluster").click();
  await see(page.getByRole("region", { name: "A node reports a problem" }), MARKUP);
  await t.inspect(page, "cluster-markup");
});

test("cluster: a state check passes, and the page shows when", {}, async (t) => {
  const page = await t.admin("cluster");
  await t.cluster.write("sys/storage/raft/verify");

  await see(stateCheck(page), /^Passed$/);
  await see(stateCheck(page), "just now");
  assert.deepEqual(await stateCheck(page).locator("dt").allTextContents(), ["Verdict", "Finished"]);
});

test("cluster: a failed state check lists its findings, and a suspect member is marked", {}, async (t) => {
  const page = await t.admin("leases");
  await replaceResponse(page, "GetClusterStatus", GetClusterStatusResponseSchema, {
    members: [
      { nodeId: 1n, name: "first", role: MemberRole.VOTER, state: {}, leader: true, active: true },
      { nodeId: 2n, name: "second", role: MemberRole.VOTER, state: { suspect: true } },
      { nodeId: 3n, name: "third", role: MemberRole.VOTER, state: {} },
    ],
    lastStateCheck: {
      verdict: "failed",
      finishTime: timestampNow(),
      members: [
        { name: "first", result: "agrees" },
        { name: "second", result: "diverged", detail: MARKUP },
        { name: "third", result: "missing", detail: "its disk is nearly full" },
      ],
    },
  });
  await control(page, "Cluster").click();

  await see(stateCheck(page), /^Failed$/);
  await see(stateCheck(page), `Diverged ${MARKUP}`);
  await see(stateCheck(page), "No result its disk is nearly full");
  await see(stateCheck(page), "None yet");
  await gone(stateCheck(page).getByText("first"));

  await see(member(page, "second"), "Suspect");
  await see(page, "Needs attention");
  await see(page, "cannot survive the loss of a voter");
  await t.inspect(page, "cluster-state-check");
});

test("cluster: the page explains why there is no state check", {}, async (t) => {
  const page = await t.admin("leases");

  await replaceResponse(page, "GetClusterStatus", GetClusterStatusResponseSchema, {});
  await control(page, "Cluster").click();
  await see(stateCheck(page), "No state check has finished yet");
});

test("cluster: open pages follow a leader kill, a lost quorum and the recovery", { cluster: true }, async (t) => {
  const [leader, standby] = [await t.cluster.leader(), await t.cluster.standby()];
  const { accessor } = (
    await t.cluster.write("auth/token/create", { display_name: "bystander", policies: ["default"] })
  ).auth;
  const tokens = await t.admin("tokens?search=bystander", standby);
  await see(tokens, /^Live$/);
  const page = await t.admin("cluster", standby);
  await see(page, `${leader.name} leads`);
  await see(page, "survives the loss of 1 voter");

  await leader.kill();
  await see(member(page, leader.name), "Unreachable");
  const successor = await t.cluster.leader();
  await see(member(page, successor.name), "Active");
  await see(page, "cannot survive the loss of a voter");
  const problem = page.getByRole("region", { name: "A voter is not responding" }).first();
  await problem.getByText("Runbook", { exact: true }).click();
  await see(problem, "Postpone restarts");
  await t.inspect(page, "cluster-failover");
  await t.cluster.write("auth/token/revoke-accessor", { accessor });
  await gone(tokens.getByRole("row").filter({ hasText: "token-bystander", hasNotText: "Revoked" }));

  await t.cluster.nodes.find((node) => node.running && node !== standby)?.kill();
  await see(page, "No quorum confirmed this view");
  await t.inspect(page, "cluster-no-quorum");
  await t.cluster.heal();
  await see(page, "survives the loss of 1 voter");
  await gone(page.getByText("Unreachable"));
});

test("cluster: sealed standbys, a lost quorum and a dead serving node are shown", { cluster: true }, async (t) => {
  const leader = await t.cluster.leader();
  const standbys = t.cluster.nodes.filter((node) => node !== leader);
  const page = await t.admin("cluster", leader);
  const other = standbys[0] ?? leader;
  await see(page, "survives the loss of 1 voter");

  for (const node of standbys) {
    await node.send("POST", "sys/seal", {}, t.cluster.rootToken);
    await see(member(page, node.name), "Sealed");
  }
  await see(page, "cannot survive the loss of a voter");
  await see(page, "No standby could take over");
  await t.inspect(page, "cluster-sealed-standbys");

  for (const node of standbys) await node.kill();
  await see(page, "No quorum confirmed this view");
  await page.reload();
  await see(member(page, other.name), "Unreachable");
  await gone(member(page, leader.name).getByText("Active"));
  await t.inspect(page, "cluster-reloaded");

  await t.cluster.heal();
  await see(page, "survives the loss of 1 voter");
  await leader.kill();
  await see(member(page, leader.name), "Unreachable");
  await see(member(page, other.name), "Unknown");
  assert.doesNotMatch(await page.getByRole("main").innerText(), /survives|Unsealed|Healthy/);
  await t.inspect(page, "cluster-dead-node");
  await control(member(page, other.name), other.name).click();
  await page.waitForURL(`${other.url}/ui/cluster`);
});

test("cluster: the leader steps down, and is removed", { cluster: true }, async (t) => {
  const cluster = await Cluster.ofThree(t.cluster.binary);
  try {
    const leader = await cluster.leader();
    const page = await t.signIn(cluster.rootToken, "cluster", await cluster.standby());
    await see(page, "survives the loss of 1 voter");
    await confirm(page, "Step down");
    await see(member(page, leader.name), "Standby");
    await confirm(page, `Remove ${leader.name}`, leader.name);
    await see(page, `Removed ${leader.name}.`);
    await gone(member(page, leader.name));
  } finally {
    await cluster.stop();
  }
});

test("cluster: backups are listed and downloaded, a restore is resumed, and the node is sealed", {}, async (t) => {
  const cluster = await Cluster.dev(
    t.cluster.binary,
    `snapshot_auto "hourly" {\n interval = "1h"\n storage_type = "local"\n path_prefix = "{directory}/snapshots"\n}`,
  );
  try {
    const [node] = cluster.nodes;
    const page = await t.signIn(cluster.rootToken, "cluster", node);
    await see(page.getByRole("row").filter({ hasText: "hourly" }), /KiB|\d B/);
    const [file] = await Promise.all([page.waitForEvent("download"), confirm(page, "Download snapshot")]);
    const env = { TENURE_ADDR: node.url, TENURE_TOKEN: cluster.rootToken };
    execFileSync(cluster.binary, ["operator", "raft", "snapshot", "restore", await file.path()], {
      env,
      stdio: "pipe",
    });
    await see(page, "Expiration is held after a restore or a recovery");
    await t.inspect(page, "cluster-restored");
    await confirm(page, "Resume expiration");
    await see(page, "Healthy");
    await confirm(page, "Seal this node", "seal");
    await until("the node is sealed", async () => (await node.status()).sealed);
  } finally {
    await cluster.stop();
  }
});
