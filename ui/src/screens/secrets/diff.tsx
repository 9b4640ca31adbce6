// Shows how two sets of fields differ. Values stay masked until they are revealed.
import { useState } from "preact/hooks";
import { Badge, Button } from "../../components/controls";
import { Mask } from "../../components/values";
import { plural } from "../../lib/format";
import { diffFields, displayText, type Fields, isString } from "./fields";

const CHANGES = {
  added: ["success", "Added"],
  removed: ["danger", "Removed"],
  changed: ["warning", "Changed"],
} as const;

/** Renders a value, with the lines that `other` lacks marked. */
function Lines({ source, other, tone }: { source: string; other?: string; tone: "danger" | "success" }) {
  // Quotes tell the string "1" from the number.
  const text = (each: string) =>
    other !== undefined && isString(source) !== isString(other) && isString(each) ? each : displayText(each);
  const shared = new Set(other === undefined ? [] : text(other).split("\n"));
  return (
    <code translate={false}>
      {text(source)
        .split("\n")
        .map((line, index) => (
          <span key={index} class={shared.has(line) ? "line" : `line marked ${tone}`}>
            {line.replaceAll("\r", "\\r") || " "}
          </span>
        ))}
    </code>
  );
}

export function Diff({
  before,
  after,
  labels,
}: {
  before?: Fields;
  after?: Fields;
  labels: readonly [string, string];
}) {
  const [revealed, setRevealed] = useState(false);
  const all = diffFields(before, after);
  const changes = all.flatMap((each) => (each.change === "same" ? [] : [{ ...each, style: CHANGES[each.change] }]));
  if (changes.length === 0) return <p class="muted">The fields are identical.</p>;
  const cell = (source: string | undefined, other: string | undefined, tone: "danger" | "success") =>
    source === undefined ? (
      <span class="muted">–</span>
    ) : revealed ? (
      <Lines source={source} other={other} tone={tone} />
    ) : (
      <Mask />
    );
  return (
    <div class="diff">
      <table aria-label="Differences">
        <thead>
          <tr>
            <th scope="col">Key</th>
            <th scope="col">{labels[0]}</th>
            <th scope="col">{labels[1]}</th>
          </tr>
        </thead>
        <tbody>
          {changes.map(({ key, style: [tone, label], before: left, after: right }) => (
            <tr key={key}>
              <th scope="row">
                <code>{key}</code> <Badge tone={tone}>{label}</Badge>
              </th>
              <td>{cell(left, right, "danger")}</td>
              <td>{cell(right, left, "success")}</td>
            </tr>
          ))}
        </tbody>
      </table>
      <div class="row spread">
        <span class="hint">
          {all.length > changes.length &&
            `${plural(all.length - changes.length, "other field is", "other fields are")} identical.`}
        </span>
        <Button variant="quiet" icon={revealed ? "eyeOff" : "eye"} onClick={() => setRevealed(!revealed)}>
          {revealed ? "Hide values" : "Reveal values"}
        </Button>
      </div>
    </div>
  );
}
