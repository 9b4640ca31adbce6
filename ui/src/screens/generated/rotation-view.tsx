// Shows the rotation state of a database's static role.
import { Card } from "../../components/page";
import { Notice } from "../../components/states";
import { Facts, Time } from "../../components/values";
import { useNow } from "../../lib/hooks";
import type { Data } from "./edits";
import { plainText } from "./field-values";
import { servedUser } from "./rotation";

/** Schedules are in UTC, so the exact time is too. */
function UtcTime({ value }: { value: unknown }) {
  const text = plainText(value);

  return (
    <span>
      <Time value={text} /> <span class="muted">({text.slice(0, 19).replace("T", " ")} UTC)</span>
    </span>
  );
}

export function NextRotation({ role, exact }: { role: Data; exact?: boolean }) {
  const next = plainText(role.next_vault_rotation);
  const isDue = Date.parse(next) <= useNow();

  if (!next) return <span class="muted">Only on request</span>;
  if (isDue) return <span>Due now</span>;

  return exact ? <UtcTime value={next} /> : <Time value={next} />;
}

function RotationNotice({ role }: { role: Data }) {
  if (role.rotation_pending) {
    return (
      <Notice tone="warning">
        A rotation is running or was interrupted. Until Tenure finishes it,{" "}
        {role.alternate_username ? "only the served credential is sure to work" : "the served password may not work"}.
      </Notice>
    );
  }

  return role.rotation_overdue_since ? <Notice tone="danger">The rotation is overdue.</Notice> : null;
}

export function RotationCard({ role }: { role: Data }) {
  const error = plainText(role.last_rotation_error);

  return (
    <>
      <RotationNotice role={role} />
      <Card flush title="Rotation">
        <Facts
          facts={[
            ["Served user", servedUser(role)],
            role.rotation_overdue_since !== undefined && [
              "Overdue since",
              <UtcTime value={role.rotation_overdue_since} />,
            ],
            ["Next rotation", <NextRotation role={role} exact />],
            role.last_vault_rotation !== undefined && [
              role.password_adopted ? "Password adopted" : "Last rotation",
              <UtcTime value={role.last_vault_rotation} />,
            ],
            error !== "" && ["Last error", <span class="warning-text">{error}</span>],
          ]}
        />
      </Card>
    </>
  );
}
