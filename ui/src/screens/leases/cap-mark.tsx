/** Marks a countdown that the expiry of a token shortens. `note` names that token. */
export function CapMark({ note }: { note: string }) {
  return (
    <span class="muted" role="img" aria-label={note} title={note}>
      ↑
    </span>
  );
}
