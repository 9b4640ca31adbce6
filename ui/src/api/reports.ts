// Collects the server's warnings about writes, and the errors of actions whose view has closed.
import { Store } from "../lib/store";
import { session } from "./session";

export interface Report {
  text: string;
  tone: "warning" | "danger";
}

/** The reports that the user has not dismissed. Opening another view or starting another action clears them. */
export const reports = new Store<readonly Report[]>([]);

export function clearReports(): void {
  if (reports.value.length > 0) reports.set([]);
}

export function report(texts: readonly string[], tone: Report["tone"] = "warning"): void {
  const added = [...new Set(texts)].filter((text) => !reports.value.some((each) => each.text === text));

  if (added.length > 0) reports.set([...reports.value, ...added.map((text) => ({ text, tone }))]);
}

/** Reports the `warnings` of a response's body, if it has any. */
export function reportWarnings(body: unknown): void {
  const warnings = typeof body === "object" && body !== null && "warnings" in body ? body.warnings : undefined;

  if (Array.isArray(warnings)) report(warnings.filter((each) => typeof each === "string"));
}

// The warnings of a login arrive before its session starts.
session.subscribe(() => session.value ?? clearReports());
