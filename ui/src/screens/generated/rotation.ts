// The rotation state of a database's static role, and the rules of its form.
import type { Status } from "./catalog";
import type { Data } from "./edits";
import { plainText } from "./field-values";

/** The members of a read that report the rotation's state. The others are settings. */
const STATE_KEYS = [
  "current_username",
  "last_rotation_error",
  "last_vault_rotation",
  "next_vault_rotation",
  "password_adopted",
  "rotation_overdue_since",
  "rotation_pending",
];

/** By field, the fields whose stored values the server discards when it is set. */
export const REPLACED_FIELDS: Readonly<Record<string, readonly string[]>> = {
  rotation_period: ["rotation_schedule", "rotation_window"],
  rotation_schedule: ["rotation_period"],
};

export function rotationStatus(role: Data): Status | undefined {
  // The server reports a pending rotation as overdue from its start.
  if (role.rotation_pending) return { text: "Pending", tone: "warning" };
  if (role.rotation_overdue_since) return { text: "Overdue", tone: "danger" };

  return role.last_rotation_error ? { text: "Failed", tone: "warning" } : undefined;
}

/** Returns the user whose password `static-creds` returns. Only a role with two users has `current_username`. */
export function servedUser(role: Data): string {
  return plainText(role.current_username ?? role.username);
}

/** Returns the role's users, whether or not they are served. */
export function usersOf(role: Data): string[] {
  return [role.username, role.alternate_username].map(plainText).filter(Boolean);
}

export function withoutRotationState(role: Data): Data {
  return Object.fromEntries(Object.entries(role).filter(([key]) => !STATE_KEYS.includes(key)));
}

/** Returns whether a write can still change this field of an existing role. */
export function isEditable(field: string, role: Data): boolean {
  if (field === "password") return role.password_adopted === true;
  if (field === "alternate_username") return !role.alternate_username;

  return field !== "skip_import_rotation";
}
