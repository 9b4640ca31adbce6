import { useState } from "preact/hooks";
import { write } from "../../api/http";
import { TextField } from "../../components/controls";
import { ConfirmDialog } from "../../components/dialog";
import { toast } from "../../components/toast";
import { formatDuration } from "../../lib/format";

interface RenewProps {
  name: string;
  request: readonly [path: string, body: object];
  command: (increment: string) => string;
  onRenewed: () => void;
  onClose: () => void;
}

/** Renews a token or a lease. */
export function RenewDialog({ name, request: [path, body], command, onRenewed, onClose }: RenewProps) {
  const [text, setText] = useState("");
  const increment = text.trim();
  const renew = async () => {
    const { auth, lease_duration, warnings } = await write(path, increment ? { ...body, increment } : body, {
      idempotent: true,
    });
    const granted = formatDuration(Number(auth?.lease_duration ?? lease_duration));
    toast([`Renewed for ${granted}.`, ...(warnings ?? [])].join(" "), warnings?.length ? "warning" : "success");
    onRenewed();
  };
  return (
    <ConfirmDialog title={`Renew ${name}`} action="Renew" command={command(increment)} run={renew} onClose={onClose}>
      <TextField
        label="New TTL"
        hint="Counted from now, such as 30m or 8h. If empty, the last increment is repeated, or else the default TTL applies."
        value={text}
        onInput={setText}
        autofocus
      />
    </ConfirmDialog>
  );
}
