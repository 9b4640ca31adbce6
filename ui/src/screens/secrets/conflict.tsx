// Explains what happened to a secret during an edit, and offers the ways to continue.
import type { ComponentChildren } from "preact";
import { Button } from "../../components/controls";
import { Card } from "../../components/page";
import { InView, Notice } from "../../components/states";
import { Diff } from "./diff";
import { type Fields, mergeFields } from "./fields";
import type { KvPath, Secret } from "./kv";

interface Props {
  path: KvPath;
  base: Secret;
  latest: Secret;
  mine: Fields;
  mayRead: boolean;
  isValid: boolean;
  renamedTo?: KvPath;
  /** Continues from the latest state with these fields. */
  onRebase: (fields?: Fields) => void;
  onFollow: (path: KvPath) => void;
}

function describeChange({ path, base, latest, mayRead, renamedTo }: Props): string {
  if (renamedTo) return `renamed this secret to ${renamedTo.full}`;
  if (!path.versioned) return latest.fields ? "changed this secret" : "deleted this secret";
  if (latest.version === 0) return "renamed or permanently deleted this secret";

  const isAnother =
    latest.version < base.version ||
    (latest.version === base.version && latest.info?.created_time !== base.info?.created_time);
  if (isAnother) return "replaced this secret with another of the same name";
  if (mayRead && !latest.fields) return "deleted this secret";

  return `${latest.version === base.version ? "undeleted" : "saved"} version ${latest.version}`;
}

export function Conflict(props: Props): ComponentChildren {
  const { base, latest, mine, isValid, renamedTo, onRebase, onFollow } = props;
  const { merged, overridden } = mergeFields(base.fields, mine, latest.fields ?? base.fields);
  const isGone = latest.version === 0 && !latest.fields;
  const change = describeChange(props);

  const actions = (
    <>
      <Button onClick={() => onRebase(latest.fields)}>Discard mine</Button>
      <Button
        variant={isGone || renamedTo ? undefined : "primary"}
        disabled={!isValid}
        onClick={() => onRebase(merged)}
      >
        {isGone ? "Recreate it here" : renamedTo ? "Merge into the other secret" : "Merge my changes"}
      </Button>
      {renamedTo && (
        <Button variant="primary" onClick={() => onFollow(renamedTo)}>
          Use the new name
        </Button>
      )}
    </>
  );

  return (
    <Card title="Their changes">
      <InView subject={change}>
        <Notice tone="warning" actions={actions}>
          Someone else {change} while you were editing.
          {renamedTo && !isGone && " Another secret now has the old name."}
          {overridden.length > 0 && ` You both changed ${overridden.join(", ")}; merging keeps yours.`}
        </Notice>
      </InView>
      {latest.fields && <Diff before={base.fields} after={latest.fields} labels={["When you started", "Now"]} />}
    </Card>
  );
}
