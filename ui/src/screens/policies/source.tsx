// A plain textarea with line numbers and marked lines.
import type { RefObject } from "preact";
import { useMemo } from "preact/hooks";
import { PRIVATE_INPUT, type Tone } from "../../components/controls";

/** Must match the line height of .source in the style sheet. */
const LINE_PIXELS = 20;
const MIN_LINES = 18;

interface SourceProps {
  value: string;
  /** Undefined makes the text read-only. */
  onInput?: (value: string) => void;
  marks: readonly { line: number; tone: Tone }[];
  describedBy: string;
  textarea: RefObject<HTMLTextAreaElement | null>;
}

export function Source({ value, onInput, marks, describedBy, textarea }: SourceProps) {
  const lines = value.split("\n").length;
  const numbers = useMemo(() => Array.from({ length: lines }, (_, index) => index + 1).join("\n"), [lines]);
  return (
    <div class="source">
      <div class="source-lines">
        {marks.map(({ line, tone }, index) => (
          <div key={index} class={`source-mark ${tone}`} style={{ top: `${(line - 1) * LINE_PIXELS}px` }} />
        ))}
        <pre aria-hidden="true">{numbers}</pre>
        <textarea
          {...PRIVATE_INPUT}
          ref={textarea}
          aria-label="Policy"
          aria-describedby={describedBy}
          aria-invalid={marks.some((mark) => mark.tone === "danger")}
          wrap="off"
          rows={Math.max(lines + 2, MIN_LINES)}
          readOnly={!onInput}
          value={value}
          onInput={(event) => onInput?.(event.currentTarget.value)}
        />
      </div>
    </div>
  );
}

/** Selects a line from `column` to its end, and scrolls to it. Both numbers start at 1. */
export function selectLine(textarea: HTMLTextAreaElement | null, line: number, column = 1): void {
  if (!textarea) return;
  const lines = textarea.value.split("\n");
  const start = lines.slice(0, line - 1).reduce((sum, text) => sum + text.length + 1, 0);
  const text = lines[line - 1] ?? "";
  textarea.focus({ preventScroll: true });
  textarea.setSelectionRange(start + [...text].slice(0, column - 1).join("").length, start + text.length);
  const scroller = textarea.closest(".source");
  scroller?.scrollTo({ top: (line - 1) * LINE_PIXELS - scroller.clientHeight / 2 });
  scroller?.scrollIntoView({ block: "nearest" });
}
