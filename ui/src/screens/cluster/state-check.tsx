// The result of the last state check, which compares the members' states at one log index.
import { localTime } from "../../api/clock";
import { Badge, type Tone } from "../../components/controls";
import { Card } from "../../components/page";
import { Facts, Time } from "../../components/values";
import type { CheckedMember, StateCheck } from "../../gen/tenure/v1/cluster_pb";

const VERDICTS = new Map<string, [label: string, tone: Tone, meaning: string]>([
  ["passed", ["Passed", "success", "Every member had the same state."]],
  ["incomplete", ["Incomplete", "warning", "Not every member reported a result."]],
  ["failed", ["Failed", "danger", "A member is damaged, or the states differ."]],
]);

const MEMBER_RESULTS = new Map<string, [label: string, tone: Tone]>([
  ["missing", ["No result", "warning"]],
  ["damaged", ["Damaged", "danger"]],
  ["differs", ["Differs", "danger"]],
  ["diverged", ["Diverged", "danger"]],
]);

function Verdict({ verdict }: { verdict: string }) {
  const [label, tone, meaning] = VERDICTS.get(verdict) ?? [verdict, "warning", ""];

  return (
    <>
      <Badge tone={tone}>{label}</Badge> {meaning}
    </>
  );
}

function MemberResult({ member: { result, detail } }: { member: CheckedMember }) {
  const [label, tone] = MEMBER_RESULTS.get(result) ?? [result, "warning"];

  return (
    <>
      <Badge tone={tone}>{label}</Badge> {detail}
    </>
  );
}

function CheckFacts({ check }: { check: StateCheck }) {
  const finished = localTime(check.finishTime);
  const lastComplete = localTime(check.lastCompleteTime);
  const findings = check.members.filter((member) => member.result !== "agrees");

  return (
    <Facts
      facts={[
        ["Verdict", <Verdict verdict={check.verdict} />],
        finished !== undefined && ["Finished", <Time value={finished} />],
        lastComplete !== finished && ["Last complete check", lastComplete ? <Time value={lastComplete} /> : "None yet"],
        ...findings.map((member) => [member.name, <MemberResult member={member} />] as const),
      ]}
    />
  );
}

export function LastStateCheck({ check }: { check?: StateCheck }) {
  return (
    <Card title="Last state check" flush>
      {check ? (
        <CheckFacts check={check} />
      ) : (
        <p class="card-body muted">
          No state check has finished yet. To start one, run <code>tenure operator raft verify</code>.
        </p>
      )}
    </Card>
  );
}
