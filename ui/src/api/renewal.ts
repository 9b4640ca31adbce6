// Renews the session's token while the user is active. An unattended session expires.
import { toApiError } from "./errors";
import { session } from "./session";
import { renewToken, tokenInfo } from "./token";

/** How long a key press or a click counts as activity. */
const ACTIVE_MILLISECONDS = 60_000;
const RETRY_MILLISECONDS = 30_000;

let activeAt = -Infinity;
let attemptedAt = -Infinity;
/** Set once the server has denied a renewal. */
let denied = false;

function renewIfDue(): void {
  const info = tokenInfo.value;
  const now = Date.now();
  if (denied || !info?.renewable || info.expiresAt === undefined) return;
  // A renewal sets the TTL at creation, so before half of that is left it could shorten the token's lifetime.
  const half = info.creationTtlSeconds * 500;
  const active = activeAt > attemptedAt && now - activeAt < ACTIVE_MILLISECONDS;
  if (!active || info.expiresAt - now > half || now - attemptedAt < Math.min(RETRY_MILLISECONDS, half / 2)) return;
  attemptedAt = now;
  const current = session.value;
  renewToken({ quiet: true }).catch(
    (error) => (denied ||= session.value === current && toApiError(error).kind === "denied"),
  );
}

export function renewDuringActivity(): void {
  for (const type of ["keydown", "pointerdown", "wheel", "input"]) {
    addEventListener(type, () => (activeAt = Date.now()), { capture: true, passive: true });
  }
  session.subscribe(() => ([denied, attemptedAt] = [false, -Infinity]));
  setInterval(renewIfDue, 1000);
}
