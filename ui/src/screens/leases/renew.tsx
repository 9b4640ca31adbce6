import type { Duration, Timestamp } from "@bufbuild/protobuf/wkt";
import { useState } from "preact/hooks";
import { localTime } from "../../api/clock";
import { ApiError } from "../../api/errors";
import { TextField } from "../../components/controls";
import { ConfirmDialog } from "../../components/dialog";
import { toast } from "../../components/toast";
import { formatDuration } from "../../lib/format";
import { toSeconds } from "../generated/field-values";

/** Undefined repeats the last increment. */
export type Increment = { seconds: bigint } | undefined;

export interface Renewal {
  leaseDuration?: Duration;
  /** When the token that it depends on expires, if that is earlier. */
  limit?: Timestamp;
}

interface RenewProps {
  name: string;
  /** Names the token that it depends on, such as "an ancestor". */
  limitedBy: string;
  renew: (increment: Increment) => Promise<Renewal>;
  command: (increment: string) => string;
  onRenewed: () => void;
  onClose: () => void;
}

function parseIncrement(text: string): Increment {
  const seconds = toSeconds(text);
  if (seconds === undefined) throw new ApiError("invalid", "The TTL is not a valid duration, such as 30m or 8h.");

  return seconds === 0 ? undefined : { seconds: BigInt(Math.ceil(seconds)) };
}

/** Renews a token or a lease. */
export function RenewDialog({ name, limitedBy, renew, command, onRenewed, onClose }: RenewProps) {
  const [text, setText] = useState("");
  const increment = text.trim();

  const run = async () => {
    const { leaseDuration, limit } = await renew(parseIncrement(increment));
    const renewed = `Renewed for ${formatDuration(Number(leaseDuration?.seconds ?? 0))}`;
    const end = localTime(limit);

    if (end === undefined) toast(`${renewed}.`);
    else
      toast(
        `${renewed}, but it expires in ${formatDuration((end - Date.now()) / 1000)}, with ${limitedBy}.`,
        "warning",
      );
    onRenewed();
  };

  return (
    <ConfirmDialog title={`Renew ${name}`} action="Renew" command={command(increment)} run={run} onClose={onClose}>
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
