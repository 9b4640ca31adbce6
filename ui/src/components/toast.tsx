import { session } from "../api/session";
import { Store, useStore } from "../lib/store";
import { Button } from "./controls";
import { Icon } from "./icon";

const VISIBLE_MILLISECONDS = { success: 4000, warning: 15_000, danger: 15_000 };
const MAX_TOASTS = 3;

interface Toast {
  id: number;
  text: string;
  tone: keyof typeof VISIBLE_MILLISECONDS;
}

const toasts = new Store<Toast[]>([]);
let lastId = 0;
session.subscribe(() => toasts.set([]));

const dismiss = (id: number) => toasts.set(toasts.value.filter((each) => each.id !== id));

/** Reports the outcome of an action. The text must not contain a secret. */
export function toast(text: string, tone: Toast["tone"] = "success"): void {
  const id = ++lastId;
  toasts.set([...toasts.value, { id, text, tone }].slice(-MAX_TOASTS));
  setTimeout(() => dismiss(id), VISIBLE_MILLISECONDS[tone]);
}

export function Toasts() {
  return (
    <div class="toasts" role="status">
      {useStore(toasts).map(({ id, text, tone }) => (
        <div key={id} class={`toast ${tone}`}>
          <Icon name={tone === "success" ? "check" : "alert"} />
          <span>{text}</span>
          <Button variant="quiet" icon="close" label="Dismiss" onClick={() => dismiss(id)} />
        </div>
      ))}
    </div>
  );
}
