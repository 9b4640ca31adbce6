// The problems of the node that serves the page and of the active node, with their runbooks.
import { timestampMs } from "@bufbuild/protobuf/wkt";
import { Icon } from "../../components/icon";
import { Time } from "../../components/values";
import type { Problem } from "../../gen/tenure/v1/seal_pb";
import { type ClusterState, reachesActiveNode } from "./model";
import { GENERAL_RUNBOOK, RUNBOOKS } from "./runbooks";

export interface Report {
  problem: Problem;
  reporter: string;
}

export function currentProblems(state: ClusterState): Report[] {
  const { seal, status, active } = state;
  const own = seal.data?.problems ?? [];
  const isActive = seal.data?.ha?.active ?? false;
  const leader = isActive || !reachesActiveNode(state) ? undefined : active.data;
  const leaderName = status.data?.members.find((member) => member.nodeId === leader?.nodeId)?.name ?? "the active node";
  const others =
    leader?.problems.filter(({ kind, text }) => !own.some((each) => each.kind === kind && each.text === text)) ?? [];
  return [
    ...own.map((problem) => ({ problem, reporter: "this node" })),
    ...others.map((problem) => ({ problem, reporter: leaderName })),
  ];
}

export function ProblemCard({ report: { problem, reporter } }: { report: Report }) {
  const { title, steps, page } =
    (Object.hasOwn(RUNBOOKS, problem.kind) ? RUNBOOKS[problem.kind] : undefined) ?? GENERAL_RUNBOOK;
  return (
    <section class="problem" aria-label={title}>
      <Icon name="alert" />
      <div class="row spread">
        <h2>{title}</h2>
        <span class="hint">
          <code>{problem.kind}</code> on {reporter}
          {problem.since && (
            <>
              , began <Time value={timestampMs(problem.since)} />
            </>
          )}
        </span>
      </div>
      <p>{problem.text}</p>
      <details>
        <summary>Runbook</summary>
        <ol>
          {steps.map((step) => (
            <li key={step}>{step}</li>
          ))}
        </ol>
        <div class="hint">
          Details: <code>docs/{page}</code>
        </div>
      </details>
    </section>
  );
}
