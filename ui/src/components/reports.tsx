// Keeps the server's warnings and late errors in view, on the page and in an open dialog.
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { type Report, reports } from "../api/reports";
import { useStore } from "../lib/store";
import { Button } from "./controls";
import { Help } from "./help";
import { Notice } from "./states";

/** The reports that were in view at the last click. A dialog that opens afterwards is about something else. */
const seen = new WeakSet<Report>();
addEventListener("click", () => reports.value.forEach((each) => seen.add(each)), { capture: true });

export function Reports({ onlyNew }: { onlyNew?: boolean }): ComponentChildren {
  const all = useStore(reports);
  const [earlier] = useState(onlyNew ? all.filter((each) => seen.has(each)) : []);
  const shown = all.filter((each) => !earlier.includes(each));
  if (shown.length === 0) return null;

  return (
    <div class="reports">
      {shown.map((entry) => (
        <Notice
          key={entry.text}
          tone={entry.tone}
          actions={
            <Button
              variant="quiet"
              icon="close"
              label="Dismiss"
              onClick={() => reports.set(all.filter((each) => each !== entry))}
            />
          }
        >
          <Help text={entry.text} />
        </Notice>
      ))}
    </div>
  );
}
