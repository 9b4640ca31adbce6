// Displays values: secrets, commands, times and lists of facts.
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { formatDuration } from "../lib/format";
import { noteCopied } from "../lib/guard";
import { useNow } from "../lib/hooks";
import { Button, SpaceWarning } from "./controls";
import { toast } from "./toast";

async function copyText(text: string): Promise<void> {
  if (isSecureContext) return navigator.clipboard.writeText(text);
  // The clipboard API needs TLS.
  const fill = (event: ClipboardEvent) => {
    event.clipboardData?.setData("text/plain", text);
    event.preventDefault();
  };
  document.addEventListener("copy", fill);
  const copied = document.execCommand("copy");
  document.removeEventListener("copy", fill);
  if (!copied) throw new Error("copy failed");
}

export function CopyButton({ text, label, onCopied }: { text: string; label: string; onCopied?: () => void }) {
  const [copied, setCopied] = useState(false);
  const confirmCopy = () => {
    setCopied(true);
    noteCopied(text);
    onCopied?.();
    setTimeout(() => setCopied(false), 1500);
  };
  const copy = () =>
    void copyText(text).then(confirmCopy, () => toast("The browser denied access to the clipboard.", "danger"));
  return <Button variant="quiet" icon={copied ? "check" : "copy"} label={copied ? "Copied" : label} onClick={copy} />;
}

/** Offers `content` as a file. */
export function download(name: string, content: BlobPart): void {
  const link = document.createElement("a");
  link.href = URL.createObjectURL(new Blob([content], { type: "application/octet-stream" }));
  link.download = name;
  link.click();
  if (typeof content === "string") noteCopied(content);
  setTimeout(() => URL.revokeObjectURL(link.href), 10_000);
}

/** Stands for a hidden value, without disclosing its length. */
export function Mask() {
  return (
    <span class="mask" role="img" aria-label="Hidden">
      ••••••••••••
    </span>
  );
}

/** A value that is not in the document until it is revealed. Change `key` to apply a new `revealed`. */
export function SecretValue({
  name,
  value,
  revealed: initially = false,
  badge,
  onCopied,
}: {
  name: string;
  value: string;
  revealed?: boolean;
  badge?: ComponentChildren;
  onCopied?: () => void;
}) {
  const [revealed, setRevealed] = useState(initially);
  return (
    <div class="value">
      {!revealed ? (
        <Mask />
      ) : value === "" ? (
        <span class="muted">Empty</span>
      ) : (
        <div>
          <code translate={false}>{value}</code>
          <SpaceWarning subject="The value" text={value} />
        </div>
      )}
      {badge}
      <Button
        variant="quiet"
        icon={revealed ? "eyeOff" : "eye"}
        label={`${revealed ? "Hide" : "Reveal"} ${name}`}
        onClick={() => setRevealed(!revealed)}
      />
      <CopyButton text={value} label={`Copy ${name}`} onCopied={onCopied} />
    </div>
  );
}

/** The CLI equivalent of an action. Build `command` with `cli`. */
export function CliCommand({ command, label = "CLI command" }: { command: string; label?: string }) {
  return (
    <div class="command">
      <div class="hint">{label}</div>
      <div class="value">
        <code>
          {command.split(/(\s+)/).map((word, index) => (index % 2 === 0 ? <span key={index}>{word}</span> : word))}
        </code>
        <CopyButton text={command} label="Copy command" />
      </div>
    </div>
  );
}

/** A time relative to now, with the exact time as its tooltip. */
export function Time({ value }: { value: string | number | Date }) {
  const date = new Date(value);
  const seconds = (useNow() - date.getTime()) / 1000;
  if (Number.isNaN(seconds)) return <span class="muted">–</span>;
  const span = formatDuration(Math.abs(seconds)).split(" ")[0] ?? "";
  const text =
    Math.abs(seconds) < 60 ? (seconds > -5 ? "just now" : `in ${span}`) : seconds > 0 ? `${span} ago` : `in ${span}`;
  return (
    <time dateTime={date.toISOString()} title={date.toLocaleString()}>
      {text}
    </time>
  );
}

/** The time left until `until`, in milliseconds. Undefined means no expiry. */
export function Countdown({ until }: { until: number | undefined }) {
  const now = useNow();
  if (until === undefined) return <span class="muted">Never</span>;
  const seconds = (until - now) / 1000;
  return (
    <span class={seconds < 60 ? "numeric warning-text" : "numeric"} title={new Date(until).toLocaleString()}>
      {seconds <= 0 ? "Expired" : formatDuration(seconds)}
    </span>
  );
}

/** Labeled values. Entries that are false are left out. */
export function Facts({ facts }: { facts: readonly (readonly [label: string, value: ComponentChildren] | false)[] }) {
  return (
    <dl class="facts">
      {facts.map(
        (fact) =>
          fact && (
            <div key={fact[0]}>
              <dt>{fact[0]}</dt>
              <dd>{fact[1]}</dd>
            </div>
          ),
      )}
    </dl>
  );
}
