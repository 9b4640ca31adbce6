// Shows a new TOTP secret, which the server returns only once.
import type { ComponentChildren } from "preact";
import { CloseButton, Dialog } from "../../components/dialog";
import { QrCode } from "../../components/qr-code";
import { Notice } from "../../components/states";
import { Facts, SecretValue } from "../../components/values";
import { useDraft } from "../../lib/drafts";
import { useUncopied } from "../../lib/guard";

const DISCARD_QUESTION = "The MFA secret cannot be shown again. Close it?";

export interface TotpSecret {
  /** An otpauth URL. */
  url: string;
  /** A PNG in base64. Empty if the method's `qr_size` is 0. */
  barcode: string;
}

interface Enrolled {
  secret: TotpSecret;
  /** The entity's name, unless it is the signed-in user. */
  owner?: string;
}

type Props = Enrolled & { onClose: () => void };

/** Holds a new secret through a seal, after which `HeldTotpSecret` shows it. */
export const useEnrolled = () => useDraft<Enrolled | undefined>("mfa secret", () => undefined);

/** Shows the secret whose dialog a seal has closed. The views that open that dialog do not reopen it. */
export function HeldTotpSecret(): ComponentChildren {
  const [enrolled, setEnrolled] = useEnrolled();

  return enrolled && <TotpSecretDialog {...enrolled} onClose={() => setEnrolled(undefined)} />;
}

export function TotpSecretDialog({ secret: { url, barcode }, owner, onClose }: Props): ComponentChildren {
  const query = new URL(url).searchParams;
  const key = query.get("secret") ?? "";
  const uncopied = useUncopied([key]);
  const settings = `${query.get("algorithm") ?? "SHA1"}, ${query.get("digits") ?? 6} digits, every ${query.get("period") ?? 30} seconds`;

  return (
    <Dialog
      title={owner ? `MFA secret of ${owner}` : "Your MFA secret"}
      unsaved={uncopied && DISCARD_QUESTION}
      onClose={onClose}
    >
      <Notice tone="warning">
        Add this secret to {owner ? "the user's" : "your"} authenticator app now. It is shown only once.
      </Notice>
      {barcode && <QrCode png={barcode} />}
      <Facts
        facts={[
          ["Setup key", <SecretValue name="setup key" value={key} />],
          ["Settings", settings],
          ["URL", <SecretValue name="URL" value={url} />],
        ]}
      />
      <div class="row end">
        <CloseButton primary>Done</CloseButton>
      </div>
    </Dialog>
  );
}
